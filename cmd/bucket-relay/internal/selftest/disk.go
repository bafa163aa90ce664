package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func checkFileSystem(_ context.Context, t testbed) error {
	if err := t.fileSystem.CheckSpool(); err != nil || t.fileSystem.IsLocal() {
		return err
	}
	return fmt.Errorf("an inbox cannot be on %s; put it on a local disk, and see the other roles below", t.fileSystem.Name)
}

func checkSafeRename(_ context.Context, t testbed) (err error) {
	d, err := t.OpenDir(t.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	publish := func() error {
		if err := writeSample(t.dir); err != nil {
			return err
		}
		return disk.NewTree(d).PutNew(d, sampleName, "result")
	}
	if err := publish(); err != nil {
		return err
	}
	if err := publish(); !errors.Is(err, fs.ErrExist) {
		return cmp.Or(err, errors.New("a file has replaced another file"))
	}
	return nil
}

func checkFlush(_ context.Context, t testbed) error {
	d, err := t.OpenDir(t.dir)
	if err != nil {
		return err
	}
	return errors.Join(disk.ReplaceFile(d, "file", []byte("content"), 0o600), d.Close())
}

func checkWriters(_ context.Context, t testbed) (err error) {
	d, err := t.OpenDir(t.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	for i, w := range writers {
		name := fmt.Sprint("file", i)
		f, err := w.create(filepath.Join(t.dir, name))
		if err != nil {
			return err
		}
		whileOpen, openErr := intake.IsOpenForWriting(d, name)
		closeErr := f.Close()
		afterClose, afterErr := intake.IsOpenForWriting(d, name)
		switch err := cmp.Or(openErr, closeErr, afterErr); {
		case errors.Is(err, disk.ErrNoLease) && !t.fileSystem.IsLocal():
			return skip(t.fileSystem.Name + " does not show all writers, so by default a file must be unchanged for a minute")
		case err != nil:
			return err
		case !whileOpen:
			return fmt.Errorf("%s is not detected, so an incomplete file could be sent", w.name)
		case afterClose:
			return errors.New("a closed file counts as open, so it would not be sent")
		}
	}
	return nil
}

// writer is one way in which other programs write a file.
type writer struct {
	name   string
	create func(path string) (io.Closer, error)
}
