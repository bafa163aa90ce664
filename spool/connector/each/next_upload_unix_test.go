//go:build unix

package each

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// removalHook is a directory that calls a function before each removal, also in its subdirectories.
type removalHook struct {
	disk.Dir
	before func(name string)
}

func (d removalHook) Unwrap() disk.Dir { return d.Dir }

func (d removalHook) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return removalHook{sub, d.before}, nil
}

func (d removalHook) Remove(name string) error {
	d.before(name)
	return d.Dir.Remove(name)
}

func TestNextUploadBeginsWhileTheLastInputIsRemoved(t *testing.T) {
	inbox := disktest.MemDir(t)
	if err := os.Mkdir(filepath.Join(inbox, ".relay"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a", "b"} {
		if err := os.WriteFile(filepath.Join(inbox, name), []byte(name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute) // only a hang reaches it
	defer stop()
	var uploaded, reported []string
	secondUpload := make(chan struct{})
	beforeRemove := func(name string) {
		if name == "a" || name == "b" {
			select {
			case <-secondUpload:
			case <-ctx.Done():
				t.Errorf("no upload has begun during the removal of %s", name)
			}
		}
	}
	cfg := Config{Inbox: inbox, Parallel: 1, Tries: 1, OnError: func(err error) { t.Log(err) }}
	cfg.To = scriptedDestination{deliver: func(f *remote.File) error {
		uploaded = append(uploaded, f.Name)
		if len(uploaded) == 2 {
			close(secondUpload)
		}
		return nil
	}}
	cfg.Report = func(res Result) {
		reported = append(reported, res.Name)
		if len(reported) == 2 {
			stop()
		}
	}
	Hurry(&cfg, func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return removalHook{d, beforeRemove}, err
	})
	if err := Run(ctx, ctx, cfg); err != nil || len(uploaded) != 2 || !slices.Equal(reported, uploaded) {
		t.Errorf("uploaded %q and reported %q: %v", uploaded, reported, err)
	}
}
