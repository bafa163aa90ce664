package each

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestLargeFilesThatDifferInTheMiddleHaveDifferentIDs(t *testing.T) {
	idOf := func(middle byte) spool.FileID {
		content := make([]byte, 4*maxSummedBytes)
		content[len(content)/2] = middle
		dir := t.TempDir()
		path := filepath.Join(dir, "a")
		mustSucceed(t, os.WriteFile(path, content, 0o600), os.Chtimes(path, time.Time{}, time.Unix(1000, 0)))
		root, err := disk.Open(dir)
		mustSucceed(t, err)
		tree := disk.NewTree(root)
		in := &input{inbox: tree, dir: tree, path: "a", name: "a"}
		mustSucceed(t, in.saveTag())
		in.closeOriginal()
		mustSucceed(t, root.Close())
		return spool.FileIDOf(in.tag)
	}
	first, copied, other := idOf(1), idOf(1), idOf(2)
	if first == "" || first != copied || first == other {
		t.Errorf("a file has the id %q, its copy %q, and another file %q", first, copied, other)
	}
}
