package inbox

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestCopiesOfAFileShareItsFileID(t *testing.T) {
	fileID := func(id spool.ID, name, content string, flagged bool) spool.FileID {
		t.Helper()
		in, a := mustInbox(t, mustTagDir(t), acknowledgeProcessed), arrival(id.String(), name, content)
		a.Hops, a.PossibleDuplicate = "n1", flagged
		if flagged {
			a.Digest = nil
		}
		_, err := put(in, a, content)
		wantErr(t, "put", err, nil)
		f, err := in.dirs.root.Open(name)
		wantErr(t, "open", err, nil)
		defer func() { _ = f.Close() }()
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
}
