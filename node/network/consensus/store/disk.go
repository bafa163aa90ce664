package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// ErrRunning is returned when a running node has locked the store.
var ErrRunning = errors.New("a running node is using this directory")

// Disk stores raft's log and stable values. A write is durable when the call returns.
type Disk interface {
	raft.LogStore
	raft.StableStore
	// Probe tests the disk by writing and syncing dummy data.
	Probe() error
	Close() error
}

// File is the name of the database file in the store's directory.
const File = "raft.db"

// lockTimeout is how long Open waits for an exiting process to release the lock.
const lockTimeout = time.Second

// bolt is a bbolt database and its probe file.
type bolt struct {
	*raftboltdb.BoltStore
	probe *os.File // nil if read-only
}

// Open opens the store in dir, creating it unless readOnly is set. It returns ErrRunning if another
// process has locked the store.
func Open(dir string, readOnly bool) (Disk, error) {
	path := filepath.Join(dir, File)
	_, statErr := os.Lstat(path)
	s, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:        lockTimeout, // the default waits for ever
			NoFreelistSync: true,        // otherwise the freelist dominates every commit
			FreelistType:   bbolt.FreelistMapType,
			ReadOnly:       readOnly,
			OpenFile:       safepath.OpenFile,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		err = ErrRunning
	} else if err != nil && errors.Is(statErr, fs.ErrNotExist) {
		_ = safepath.Remove(path) // a full disk leaves half of a new database, which bbolt could never open
	}
	if err != nil {
		if named, ok := errors.AsType[*fs.PathError](err); ok && named.Path == path {
			return nil, err
		}
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	if readOnly {
		return &bolt{BoltStore: s}, nil
	}
	probe, err := safepath.OpenFile(filepath.Join(dir, "probe"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return &bolt{s, probe}, nil
}

// Probe implements Disk. It overwrites in place, so that it succeeds on a full disk.
func (b *bolt) Probe() error {
	if _, err := b.probe.WriteAt([]byte{'.'}, 0); err != nil {
		return err
	}
	return b.probe.Sync()
}

// Close implements Disk.
func (b *bolt) Close() error {
	err := b.BoltStore.Close()
	if b.probe != nil {
		err = errors.Join(err, b.probe.Close())
	}
	return err
}
