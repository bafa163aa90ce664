//go:build unix

package inbox

import (
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func wantDelivered(t *testing.T, in *Inbox, key, name, text string) {
	t.Helper()
	_, err := put(in, arrival(key, name, text), text)
	if _, is := errors.AsType[*spool.DeliveredError](err); !is {
		t.Errorf("repeated upload of %s: got %v, want DeliveredError", name, err)
	}
}

// cutAt uploads the file b and cuts the power before the first disk operation of the given kind.
func (in *spareInbox) cutAt(kind string) {
	in.t.Helper()
	in.fd.FailWhen(faultOnce(kind, "", func() error { return disktest.ErrPowerCut }))
	_, err := put(in.Inbox, arrival(testID(2), "b", "two"), "two")
	wantErr(in.t, "put", err, spool.ErrInDoubt)
	_ = in.Close()
	in.fd.Restore(nil, in.dir)
}

func TestFileReadBeforeItsCommitIsNotRepublished(t *testing.T) {
	withSpare(t, func(t *testing.T, in *spareInbox) {
		in.cutAt("commit")
		wantErr(t, "remove", os.Remove(filepath.Join(in.dir, "b")), nil)
		wantDelivered(t, mustFaultInbox(t, in.dir, in.fd), testID(2), "b", "two")
		want(t, "files", files(t, in.dir), "a=one")
	})
}

// Format 1 of the write-ahead file was used without a spare: the content was in an ordinary stage
// file, named after the item key.
func TestWriteAheadRowOfVersion1IsRead(t *testing.T) {
	withSpare(t, func(t *testing.T, in *spareInbox) {
		head, err := in.ledger.Load().aheadHeader()
		wantErr(t, "head", err, nil)
		in.cutAt("rename")
		text, err := os.ReadFile(in.staged(aheadName))
		wantErr(t, "read", errors.Join(err, os.Rename(in.staged(spareName), in.staged(testID(2)))), nil)
		r, _ := decodeAhead(head, text)
		head[0] = 1
		mustWrite(t, in.staged(aheadName), string(encodeAhead(head, r)))
		wantDelivered(t, mustFaultInbox(t, in.dir, in.fd), testID(2), "b", "two")
		want(t, "files", files(t, in.dir), "a=one b=two")
	})
}

func TestCorruptWriteAheadRowIsRemoved(t *testing.T) {
	for _, size := range []int{0, 4, aheadBytes, aheadBytes + 1} {
		withSpare(t, func(t *testing.T, in *spareInbox) {
			in.cutAt("commit")
			mustWrite(t, in.staged(aheadName), strings.Repeat("x", size))
			in.Inbox = mustFaultInbox(t, in.dir, in.fd)
			want(t, "stage", relayEntries(t, in.dir, stageDir), []string{})
			want(t, "dead", relayEntries(t, in.dir, deadDir), []string{})
		})
	}
}

func TestWriteAheadRowFormat(t *testing.T) {
	head := slices.Concat([]byte{aheadVersion}, testSpool[:], []byte{0, 0, 0, 0, 0, 0, 0, 9})
	rowOf := func(seq uint64, name string) row {
		return row{key: idKey(spool.ID{Spool: testSpool, Epoch: 7, Seq: seq}), name: name, publishedAs: name, size: 3, idempotencyKey: testID(seq)}
	}
	text := encodeAhead(head, rowOf(1, "a"))
	const spoolID = "ab0102030405460788090a0b0c0d0e0f"
	begin := "02" + spoolID + "0000000000000009" + "69" + spoolID + "0000000000000007" + "0000000000000001" + "003c" + hex.EncodeToString(rowOf(1, "a").encode())
	want(t, "text", hex.EncodeToString(text), begin+strings.Repeat("0", 2*(4096-4)-len(begin))+"5e02ea54")
	if r, ok := decodeAhead(head, text); !ok || r != rowOf(1, "a") {
		t.Errorf("read back: %+v, %v", r, ok)
	}

	later := append(slices.Clone(head[:len(head)-1]), 10)
	next := encodeAhead(later, rowOf(2, strings.Repeat("b", spool.MaxNameBytes)))
	for cut := range len(next) {
		if r, ok := decodeAhead(later, slices.Concat(next[:cut], text[cut:])); ok {
			t.Fatalf("a write torn after %d bytes decodes to a row: %+v", cut, r)
		}
		if r, ok := decodeAhead(later, next[:cut]); ok {
			t.Fatalf("a file of %d bytes has a row: %+v", cut, r)
		}
	}
}
