package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// testInbox is an inbox that replaces files and accepts subdirectories.
type testInbox struct {
	*inbox.Inbox
	dir string
}

// inInbox returns a check that works in an inbox, which already has the file "prices" with the content "old".
func inInbox(run func(testInbox) error) func(context.Context, testbed) error {
	return func(ctx context.Context, t testbed) (err error) {
		if checkFileSystem(ctx, t) != nil {
			return skip("it needs an inbox")
		}
		opened, err := inbox.Open(ctx, inbox.Config{Dir: t.dir, OnConflict: inbox.ConflictReplace, Subdirectories: true, OpenDir: t.OpenDir})
		if err != nil {
			return err
		}
		in := testInbox{opened, t.dir}
		defer func() { err = errors.Join(err, in.Close()) }()
		if err := in.deliver("prices", "old"); err != nil {
			return err
		}
		return run(in)
	}
}

// deliver publishes a file, and checks that another program can read it.
func (in testInbox) deliver(name, content string) error {
	staging, err := in.Begin(spool.Arrival{Name: name, Size: int64(len(content))})
	if err != nil {
		return err
	}
	if _, err := io.WriteString(staging, content); err != nil {
		return errors.Join(err, staging.Drop())
	}
	if _, err := staging.Publish(); err != nil {
		return err
	}
	return wantFile(in.dir, name, content)
}

// wantFile returns an error unless a file is listed under exactly this name, and has this content.
func wantFile(root, name, content string) error {
	dir, base := path.Split(root + "/" + name) // filepath would interpret a difficult name
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == base }) {
		return fmt.Errorf("there is no file with the exact name %q", name)
	}
	got, err := os.ReadFile(dir + base)
	if err == nil && string(got) != content {
		return fmt.Errorf("%q has the content %q, not %q", name, got, content)
	}
	return err
}

// deliverOrReject returns an error unless each name is stored exactly or rejected for good, and "prices" is unchanged.
func (in testInbox) deliverOrReject(names ...string) error {
	for _, name := range names {
		if err := in.deliver(name, "other"); err != nil && !isFinalRejection(err) {
			return fmt.Errorf("deliver %q: %w", name, err)
		}
	}
	return wantFile(in.dir, "prices", "old")
}

func isFinalRejection(err error) bool {
	return errors.Is(err, spool.ErrName) || errors.Is(err, spool.ErrNameTaken)
}

func checkOpenFile(in testInbox) error {
	reader, err := os.Open(filepath.Join(in.dir, "prices")) // on Windows, it does not share deletion
	if err != nil {
		return err
	}
	err = in.deliver("prices", "new")
	if errors.Is(err, spool.ErrInUse) {
		err = wantFile(in.dir, "prices", "old")
	}
	if err := cmp.Or(err, in.deliver("other", "other"), reader.Close()); err != nil {
		return fmt.Errorf("while a file is open: %w", err)
	}
	return in.deliver("prices", "newest")
}

func checkReadOnlyFile(in testInbox) error {
	if err := os.Chmod(filepath.Join(in.dir, "prices"), 0o400); err != nil {
		return err
	}
	return in.deliver("prices", "new")
}

func checkNames(in testInbox) error {
	return in.deliverOrReject("NUL", "aux.txt", "a?b", "log 12:30.csv", "prices:stream", "prices.", "prices ", `a\b`, "Größe.csv")
}

func checkCaseTwins(in testInbox) error { return in.deliverOrReject("PRICES") }

func checkLongPath(in testInbox) error {
	return in.deliver(strings.Repeat(strings.Repeat("d", 98)+"/", 4)+"file", "long")
}
