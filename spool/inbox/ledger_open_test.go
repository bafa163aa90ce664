package inbox

import (
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestRenewedLedgerAcknowledgesNoFileOfThePreviousNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := mustInbox(t, dir)
	mustPut(t, in, testID(1), "prices", "apples")
	before := files(t, dir)
	_, err := RenewLedger(dir)
	wantErr(t, "an open inbox", err, spool.ErrLocked)
	mustClose(t, in)

	if _, err := RenewLedger(dir); err != nil {
		t.Fatal(err)
	}
	in = mustInbox(t, dir)
	want(t, "files", files(t, dir), before)
	want(t, "is a duplicate", mustPut(t, in, testID(1), "prices", "apples").Duplicate, false)
	kept, _ := filepath.Glob(filepath.Join(dir, relayDir, previousLedgerPrefix+"*"))
	want(t, "previous ledgers", len(kept), 1)
}
