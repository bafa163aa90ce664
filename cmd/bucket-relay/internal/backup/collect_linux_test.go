package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

func TestBackupHasTheRecordOfACopiedDirectoryButNoFiles(t *testing.T) {
	t.Parallel()
	data, copied := t.TempDir(), t.TempDir()
	u := config.Uploader{Copy: copied, Spool: filepath.Join(data, config.CopiesDir, "1"), HasDefaultSpool: true}
	record := filepath.Join(u.Spool, copydir.LogPath)
	needsLogFlag := filepath.Join(u.Spool, copydir.NeedsLogPath)
	files := []string{record, needsLogFlag, filepath.Join(u.Spool, ".relay/queues/q/a"), filepath.Join(copied, "a")}
	files = append(files, filepath.Join(data, config.ArchivesDir, "1", "delivered"))
	for _, path := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for _, size := range []int64{1, maxRecordBytes + 1} {
		if err := os.Truncate(record, size); err != nil {
			t.Fatal(err)
		}
		a, err := Collect(Source{Config: config.Config{DataDir: data, Uploaders: []config.Uploader{u}}})
		fits := size <= maxRecordBytes
		if err != nil || (len(a.OmittedRecords) == 0) != fits || a.entry(copied).Kind != KindParent {
			t.Fatalf("%d bytes: omitted %q, %v", size, a.OmittedRecords, err)
		}
		for _, path := range files {
			if isSaved := a.entry(path).Path != ""; isSaved != (path == needsLogFlag || (fits && path == record)) {
				t.Errorf("%d bytes: %s is saved: %t", size, path, isSaved)
			}
		}
	}
}
