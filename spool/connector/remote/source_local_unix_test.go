//go:build unix

package remote_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// localSource completes the Reader of a copied directory. The suite uses Remove and Move only to arrange its files.
type localSource struct {
	remote.Reader
	dir string
}

func (s localSource) Location() string { return s.dir }
func (s localSource) Close() error     { return nil }

func (s localSource) Remove(ctx context.Context, v remote.Version) error {
	if err := s.Read(ctx, v, nil, io.Discard); err != nil {
		return err
	}
	return os.Remove(filepath.Join(s.dir, v.Name))
}

func (s localSource) Move(ctx context.Context, v remote.Version, dir string) error {
	if err := s.Read(ctx, v, nil, io.Discard); err != nil {
		return err
	}
	to := filepath.Join(s.dir, dir, v.Name)
	return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.Rename(filepath.Join(s.dir, v.Name), to))
}

// TestCopiedDirectory runs the conformance suite, except for the cases that cannot apply:
//
//   - "moves without replacing": a copied directory is only read.
//   - "survives a cut at every step": there is no connection. TestUnreadableAndOversizedFilesDelayNoOther in package
//     copydir covers failed reads.
//   - "reports a server that is blocked": the Reader gets an open directory. The copier reports a missing or hung
//     directory, which TestVanishedDirectoryIsReportedAndCausesNoFlood and TestHungDirectoryStopsNeitherStatusNorQueues cover.
func TestCopiedDirectory(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T, *partner){
		"lists the chosen directories":     listsTheChosenDirectories,
		"lists page by page":               listsPageByPage,
		"keeps odd names":                  keepsOddNames,
		"reads from any offset":            readsFromAnyOffset,
		"touches no other version":         touchesNoOtherVersion,
		"stays in its directory":           staysInItsDirectory,
		"returns the errors of the caller": returnsTheErrorsOfTheCaller,
		"serves several callers at a time": servesSeveralCallers,
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := disk.Open(t.TempDir())
			must(t, err)
			defer func() { must(t, dir.Close()) }()
			test(t, &partner{&remotetest.Server{Dir: dir.Path()}, t, localSource{copydir.Source{Tree: disk.NewTree(dir)}, dir.Path()}})
		})
	}
}

func (localSource) Restore(context.Context, remote.Entry) error { return errors.ErrUnsupported }
