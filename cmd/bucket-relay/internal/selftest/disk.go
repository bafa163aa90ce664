package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func checkFileSystem(_ context.Context, t trial) error {
	return cmp.Or(t.fileSystem.CheckSpool(), inbox.CheckFileSystem(t.dir))
}

func checkFlush(_ context.Context, t trial) error {
	d, err := t.OpenDir(t.dir)
	if err != nil {
		return err
	}
	return errors.Join(disk.ReplaceFile(d, "file", []byte("content"), 0o600), d.Close())
}

func checkWriters(_ context.Context, t trial) (err error) {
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
		whileOpen, openErr := hasWriter(d, name)
		closeErr := f.Close()
		afterClose, afterErr := hasWriter(d, name)
		switch err := cmp.Or(openErr, closeErr, afterErr); {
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

func hasWriter(d disk.Dir, name string) (bool, error) {
	f, err := d.Open(name)
	if errors.Is(err, spool.ErrInUse) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	isOpen, err := f.Writer()
	return isOpen, errors.Join(err, f.Close())
}
