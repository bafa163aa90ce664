package inbox

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestTagOfAPossibleDuplicateKeepsHopsAndOrigin(t *testing.T) {
	k, err := parseKey(testID(1))
	if err != nil {
		t.Fatal(err)
	}
	in := &Inbox{cfg: Config{OnConflict: ConflictReplace}}
	tag := in.tagOf(k, spool.Arrival{Hops: "n1, n2", From: "shop-3", MTime: time.Unix(7, 0), PossibleDuplicate: true})
	if o, ok := originOf(tag); !ok || o.id != k.id() || spool.HopsOf(tag) != "n1, n2" || spool.SenderOf(tag) != "shop-3" || !spool.PossibleDuplicate(tag) {
		t.Errorf("tag %q", tag)
	}
}

func TestCopiesOfAFileShareItsFileID(t *testing.T) {
	fileID := func(id spool.ID, name, content string, flagged bool) spool.FileID {
		t.Helper()
		in, a := mustInbox(t, t.TempDir()), arrival(id.String(), name, content)
		a.Hops, a.PossibleDuplicate = "n1", flagged
		if flagged {
			a.Digest = nil
		}
		_, err := put(in, a, content)
		wantErr(t, "put", err, nil)
		f, err := in.dirs.root.Open(name)
		wantErr(t, "open", err, nil)
		defer func() { _ = f.Close() }()
		if f.Tag() == "" {
			t.Skip("the file system has no extended attributes")
		}
		return spool.FileIDOf(f.Tag())
	}
	id := spool.ID{Spool: spool.SpoolID{1}, Epoch: 1, Seq: 2}
	original := fileID(id, "a", "text", false)
	want(t, "the id, which must never change", original, "09bad97eb32e4417ff2584ac2b293ec5")
	want(t, "the id at a stand-in", fileID(spool.ID{Spool: id.Spool, Epoch: 7, Seq: 2}, "a", "text", true), original)
	for what, other := range map[string]spool.FileID{
		"seq":     fileID(spool.ID{Spool: id.Spool, Epoch: 1, Seq: 4}, "a", "text", false),
		"outbox":  fileID(spool.ID{Spool: spool.SpoolID{2}, Epoch: 1, Seq: 2}, "a", "text", false),
		"name":    fileID(id, "b", "text", false),
		"content": fileID(id, "a", "other", false),
	} {
		if other == "" || other == original {
			t.Errorf("a file with another %s has the id %q", what, other)
		}
	}
	id.Seq |= spool.FixedBit
	want(t, "the id of a file that cannot fail over", fileID(id, "a", "text", false), "")
}
