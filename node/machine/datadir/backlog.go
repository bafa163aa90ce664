package datadir

import (
	"errors"
	"slices"
	"sync"
)

// Backlog holds the state files that a full or hung disk has not accepted yet. The node continues
// with their content in memory, because only its deliveries may free the disk. The zero value is
// ready to use. Safe for concurrent use.
type Backlog struct {
	mu    sync.Mutex
	files []*File // append-only
}

// Write is like f.Write, but returns nil if the disk is full or hangs. The file then joins the
// backlog.
func (b *Backlog) Write(f *File, data []byte) error {
	err := f.Write(data)
	if !IsFull(err) && !errors.Is(err, ErrStalled) {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.files, f) {
		b.files = append(b.files, f)
	}
	return nil
}

// Retry writes the files of the backlog again. It skips a file whose write still hangs.
func (b *Backlog) Retry() {
	for _, f := range b.all() {
		f.retry()
	}
}

// Err returns why a file of the backlog is not on the disk, or nil if all are. It does not block.
func (b *Backlog) Err() error {
	for _, f := range b.all() {
		if err := f.Err(); err != nil {
			return err
		}
	}
	return nil
}

func (b *Backlog) all() []*File {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.files
}
