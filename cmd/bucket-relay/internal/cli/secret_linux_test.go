package cli

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func mustCreate(t *testing.T, path string, mode fs.FileMode) *os.File {
	t.Helper()
	dirErr := os.MkdirAll(filepath.Dir(path), 0o750)
	f, err := os.Create(path)
	if err := errors.Join(dirErr, err, os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestSecretIsNotWrittenToAnOutboxOrInbox(t *testing.T) {
	root := t.TempDir()
	for _, name := range []string{"out/.relay/spool-id", "in/.relay/ledger-id", "home/.relay/another-program"} {
		mustCreate(t, filepath.Join(root, name), 0o600)
	}
	if err := os.Symlink("out", root+"/link"); err != nil {
		t.Fatal(err)
	}
	for dir, wantRejected := range map[string]bool{"out": true, "out/sub": true, "link": true, "in": true, "unopened": true, "outside": false, "home": false} {
		path := filepath.Join(root, dir, "secret")
		c := Call{Stdout: mustCreate(t, path, 0o644), Stderr: io.Discard}
		redirected, named := c.ProtectOutput(root+"/unopened"), CheckSecretPath(path, root+"/unopened")
		if (redirected != nil) != wantRejected || (named != nil) != wantRejected {
			t.Errorf("%s: got %v and %v, want rejected = %t", dir, redirected, named, wantRejected)
		}
	}
}

func TestOutputStaysOpenOnlyToAChosenGroup(t *testing.T) {
	const ownGroup, serviceGroup = -1, 4711
	for _, c := range []struct {
		group      int
		mode, want fs.FileMode
	}{{ownGroup, 0o644, 0o600}, {ownGroup, 0o640, 0o600}, {serviceGroup, 0o664, 0o600}, {serviceGroup, 0o640, 0o640}} {
		if c.group != ownGroup && !tier.IsRoot(t) {
			continue
		}
		f := mustCreate(t, filepath.Join(t.TempDir(), "secret"), c.mode)
		if err := errors.Join(f.Chown(-1, c.group), (&Call{Stdout: f, Stderr: io.Discard}).ProtectOutput()); err != nil {
			t.Fatal(err)
		}
		if info, err := f.Stat(); err != nil || info.Mode() != c.want {
			t.Errorf("%+v: got %v, %v", c, info.Mode(), err)
		}
	}
}
