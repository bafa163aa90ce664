package disk

import (
	"io/fs"
	"sync"
)

// Deferral omits the syncs in some directories, until [Deferral.End] makes up for them. It is for files that their owner
// can discard after a power cut, which may leave them in any state. It is safe for concurrent use. The nil Deferral omits
// nothing.
type Deferral struct {
	catchUp func() error

	mu       sync.RWMutex // read-locked while a caller relies on hasEnded
	hasEnded bool
}

// NewDeferral returns a Deferral whose End calls catchUp. That function must make all directories durable.
func NewDeferral(catchUp func() error) *Deferral { return &Deferral{catchUp: catchUp} }

// End makes the directories durable, and lets all further syncs happen. After an error, the syncs are still omitted.
func (s *Deferral) End() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasEnded {
		return nil
	}
	err := s.catchUp()
	s.hasEnded = err == nil
	return err
}

// Write calls write, whose argument says whether to omit the syncs. End waits for that call.
func (s *Deferral) Write(write func(omitsSyncs bool) error) error {
	if s == nil {
		return write(false)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return write(!s.hasEnded)
}

func (s *Deferral) sync(sync func() error) error {
	return s.Write(func(omitsSyncs bool) error {
		if omitsSyncs {
			return nil
		}
		return sync()
	})
}

// Wrap returns a function that opens directories with open, and applies the Deferral to them and to everything below them.
func (s *Deferral) Wrap(open func(path string) (Dir, error)) func(path string) (Dir, error) {
	if s == nil {
		return open
	}
	return func(path string) (Dir, error) { return s.dir(open(path)) }
}

// DeferralOf returns the Deferral that applies to a directory, or nil.
func DeferralOf(d Dir) *Deferral {
	switch d := d.(type) {
	case *deferredDir:
		return d.deferral
	case interface{ Unwrap() Dir }:
		return DeferralOf(d.Unwrap())
	}
	return nil
}

func (s *Deferral) dir(d Dir, err error) (Dir, error) {
	if err != nil {
		return nil, err
	}
	return &deferredDir{d, s}, nil
}

func (s *Deferral) file(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return &deferredFile{f, s}, nil
}

// deferredDir is a Dir to which a Deferral applies. See Dir for its methods.
type deferredDir struct {
	Dir
	deferral *Deferral
}

func (d *deferredDir) Unwrap() Dir                      { return d.Dir }
func (d *deferredDir) Sync() error                      { return d.deferral.sync(d.Dir.Sync) }
func (d *deferredDir) SyncAll() error                   { return d.deferral.sync(d.Dir.SyncAll) }
func (d *deferredDir) Open(name string) (File, error)   { return d.deferral.file(d.Dir.Open(name)) }
func (d *deferredDir) Append(name string) (File, error) { return d.deferral.file(d.Dir.Append(name)) }

func (d *deferredDir) Create(name string, mode fs.FileMode) (File, error) {
	return d.deferral.file(d.Dir.Create(name, mode))
}

func (d *deferredDir) Sub(name string, create bool) (Dir, error) {
	return d.deferral.dir(d.Dir.Sub(name, create))
}

type deferredFile struct {
	File
	deferral *Deferral
}

func (f *deferredFile) Sync() error { return f.deferral.sync(f.File.Sync) }
