package inbox

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

// A consumer that sorts by number gets the versions of a file in order, even if an earlier version
// is already in the inbox.
func TestFilesWithTheSameNameAreNumberedInOrder(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	mustPut(t, in, testID(1), "a", "0")
	var all []spool.Staging
	for i, text := range []string{"1", "2", "3"} {
		s := mustBegin(t, in, arrival(testID(uint64(i+2)), "a", text))
		mustFill(t, s, text)
		all = append(all, s)
	}
	for _, r := range in.PublishAll(all) {
		wantErr(t, "publish", r.Err, nil)
	}
	want(t, "files", files(t, dir), "a=0 a~2=1 a~3=2 a~4=3")
}
