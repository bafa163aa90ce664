package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// spoolIDFiles are the files by which an outbox and an inbox of any node can be recognized.
var spoolIDFiles = []string{".relay/spool-id", ".relay/ledger-id"}

// OutputFile returns standard output if it is a regular file, and otherwise nil.
func (c *Call) OutputFile() *os.File {
	f, ok := console.Raw(c.Stdout).(*os.File)
	if !ok {
		return nil
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return f
}

// ProtectOutput prepares standard output for a secret. Call it before the secret is created. It makes a file private,
// because a shell creates it readable by everyone. On Linux, it also applies [CheckSecretPath] to the file.
func (c *Call) ProtectOutput(spools ...string) error {
	f := c.OutputFile()
	if f == nil {
		return nil
	}
	if path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd())); err == nil {
		if err := CheckSecretPath(path, spools...); err != nil {
			return err
		}
	}
	if changed, err := perm.MakePrivate(f); err != nil {
		fmt.Fprintf(c.Stderr, "warning: other users can read the output file: %v\n", err)
	} else if changed {
		fmt.Fprintln(c.Details(), "note: the output file is now readable only by its owner")
	}
	return nil
}

// CheckSecretPath rejects a file in or below an outbox or inbox. It recognizes the directories that a node has opened, and the
// directories in spools.
func CheckSecretPath(path string, spools ...string) error {
	dir, err := safepath.RealPath(filepath.Dir(path))
	if err != nil {
		return nil // the write reports a missing directory
	}
	dir, err = filepath.Abs(dir)
	if err != nil {
		return nil // the write reports a missing working directory
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if hasSpoolIDFile(dir) || slices.ContainsFunc(spools, func(spool string) bool { return isSameDir(spool, dir) }) {
			return fmt.Errorf("the output is a secret, and %s is an outbox or inbox, whose files go to other machines or programs; "+
				"choose a file outside it, and encrypt that file before you send it; nothing was written", dir)
		}
	}
	return nil
}

func hasSpoolIDFile(dir string) bool {
	if _, err := os.Lstat(filepath.Join(dir, ".relay")); err != nil {
		return false
	}
	return slices.ContainsFunc(spoolIDFiles, func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil || errors.Is(err, fs.ErrPermission) // only the node's user may enter .relay
	})
}

func isSameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
