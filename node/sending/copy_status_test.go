package sending

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

func TestMissingMountBelowACopiedDirectoryIsAnIssue(t *testing.T) {
	t.Parallel()
	c := copying{Copier: copydir.New(copydir.Config{}, copydir.Routes{})}
	all := c.issues(Status{
		Config: config.Uploader{Copy: "data", Spool: "out"}, copied: &CopyStatus{Status: copydir.Status{Unmounted: []string{"nas"}}},
	})
	if len(all) != 1 || all[0].Code != spool.CodeCopy {
		t.Fatalf("got %+v", all)
	}
	hasCause := strings.Contains(all[0].Reason, "mounted at "+filepath.Join("data", "nas"))
	if !hasCause || !strings.Contains(all[0].Remedy, filepath.Join("out", copydir.SubmountsPath)) {
		t.Errorf("got %+v", all[0])
	}
}

func TestCopyInUseIsNoDiskError(t *testing.T) {
	t.Parallel()
	got := copyCondition(config.Uploader{Copy: "data", Spool: "out"}, &fs.PathError{Op: "remove", Path: "staged", Err: spool.ErrInUse})
	if got.Code != spool.CodeCopy || !strings.Contains(got.Reason, "another program keeps a file in out open") {
		t.Errorf("got %+v", got)
	}
}
