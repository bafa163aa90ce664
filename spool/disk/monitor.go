package disk

import (
	"io/fs"
	"sync"
	"sync/atomic"
	"time"
)

// Monitor detects disk operations that do not return, as on a frozen file system or a lost network
// mount. An operation costs two atomic additions and reads no clock. The zero value is ready to
// use. Safe for concurrent use.
type Monitor struct {
	// running holds two counters of unfinished operations, and a new operation increments the
	// counter that current selects. Stalled switches current to the other counter whenever that
	// counter is zero. An operation in the counter that is not current therefore began before the
	// last switch, and has been running at least since then.
	current atomic.Uint32
	running [2]atomic.Int64

	mu       sync.Mutex
	switched time.Time
}

// Stalled returns a lower bound for how long the oldest running operation has taken. The bound is
// short by at most the interval between calls, so call it periodically.
func (m *Monitor) Stalled(now time.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	older := 1 - m.current.Load()
	if m.running[older].Load() > 0 {
		return now.Sub(m.switched)
	}
	m.current.Store(older)
	m.switched = now
	return 0
}

// Run calls op and monitors it as one operation.
func (m *Monitor) Run(op func() error) error {
	defer m.begin().Add(-1)
	return op()
}

// Wrap returns a function that opens directories with open and monitors the operations that wait
// for the disk, also in their subdirectories and files.
func (m *Monitor) Wrap(open func(path string) (Dir, error)) func(path string) (Dir, error) {
	return func(path string) (Dir, error) {
		defer m.begin().Add(-1)
		return m.dir(open(path))
	}
}

// begin counts an operation. The caller decrements the result when the operation ends.
func (m *Monitor) begin() *atomic.Int64 {
	running := &m.running[m.current.Load()]
	running.Add(1)
	return running
}

func (m *Monitor) dir(d Dir, err error) (Dir, error) {
	if err != nil {
		return nil, err
	}
	return &monitoredDir{d, m}, nil
}

func (m *Monitor) file(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return &monitoredFile{f, m}, nil
}

// monitoredDir is a Dir whose operations a Monitor counts. See Dir for its methods.
type monitoredDir struct {
	Dir
	m *Monitor
}

func (d *monitoredDir) Unwrap() Dir { return d.Dir }

func (d *monitoredDir) Open(name string) (File, error) {
	defer d.m.begin().Add(-1)
	return d.m.file(d.Dir.Open(name))
}

func (d *monitoredDir) Create(name string, mode fs.FileMode) (File, error) {
	defer d.m.begin().Add(-1)
	return d.m.file(d.Dir.Create(name, mode))
}

func (d *monitoredDir) Append(name string) (File, error) {
	defer d.m.begin().Add(-1)
	return d.m.file(d.Dir.Append(name))
}

func (d *monitoredDir) Stat(name string) (Stat, error) {
	defer d.m.begin().Add(-1)
	return d.Dir.Stat(name)
}

func (d *monitoredDir) Rename(name string, to Dir, newName string) error {
	defer d.m.begin().Add(-1)
	return d.Dir.Rename(name, to, newName)
}

func (d *monitoredDir) RenameNew(name string, to Dir, newName string) error {
	defer d.m.begin().Add(-1)
	return d.Dir.RenameNew(name, to, newName)
}

func (d *monitoredDir) Link(name string, to Dir, newName string) error {
	defer d.m.begin().Add(-1)
	return d.Dir.Link(name, to, newName)
}

func (d *monitoredDir) Symlink(target, name string) error {
	defer d.m.begin().Add(-1)
	return d.Dir.Symlink(target, name)
}

func (d *monitoredDir) SetLinkTime(name string, mtime time.Time) error {
	defer d.m.begin().Add(-1)
	return d.Dir.SetLinkTime(name, mtime)
}

func (d *monitoredDir) Remove(name string) error {
	defer d.m.begin().Add(-1)
	return d.Dir.Remove(name)
}

func (d *monitoredDir) Sub(name string, create bool) (Dir, error) {
	defer d.m.begin().Add(-1)
	return d.m.dir(d.Dir.Sub(name, create))
}

func (d *monitoredDir) RemoveSub(name string) error {
	defer d.m.begin().Add(-1)
	return d.Dir.RemoveSub(name)
}

func (d *monitoredDir) Sync() error {
	defer d.m.begin().Add(-1)
	return d.Dir.Sync()
}

func (d *monitoredDir) SyncAll() error {
	defer d.m.begin().Add(-1)
	return d.Dir.SyncAll()
}

func (d *monitoredDir) Space() (Space, error) {
	defer d.m.begin().Add(-1)
	return d.Dir.Space()
}

func (d *monitoredDir) FileSystem() (FileSystem, error) {
	defer d.m.begin().Add(-1)
	return d.Dir.FileSystem()
}

func (d *monitoredDir) List() (Lister, error) {
	defer d.m.begin().Add(-1)
	l, err := d.Dir.List()
	if err != nil {
		return nil, err
	}
	return monitoredLister{l, d.m}, nil
}

// monitoredLister is a Lister whose operations a Monitor counts.
type monitoredLister struct {
	Lister
	m *Monitor
}

func (l monitoredLister) Next(n int) ([]Entry, error) {
	defer l.m.begin().Add(-1)
	return l.Lister.Next(n)
}

// monitoredFile is a File whose operations a Monitor counts. See File for its methods.
type monitoredFile struct {
	File
	m *Monitor
}

func (f *monitoredFile) Read(p []byte) (int, error) {
	defer f.m.begin().Add(-1)
	return f.File.Read(p)
}

func (f *monitoredFile) ReadAt(p []byte, offset int64) (int, error) {
	defer f.m.begin().Add(-1)
	return f.File.ReadAt(p, offset)
}

func (f *monitoredFile) Write(p []byte) (int, error) {
	defer f.m.begin().Add(-1)
	return f.File.Write(p)
}

func (f *monitoredFile) Sync() error {
	defer f.m.begin().Add(-1)
	return f.File.Sync()
}

func (f *monitoredFile) Truncate(size int64) error {
	defer f.m.begin().Add(-1)
	return f.File.Truncate(size)
}

func (f *monitoredFile) Reserve(n int64) error {
	defer f.m.begin().Add(-1)
	return f.File.Reserve(n)
}

func (f *monitoredFile) SetTimes(mtime time.Time) error {
	defer f.m.begin().Add(-1)
	return f.File.SetTimes(mtime)
}

func (f *monitoredFile) SetOwner(mode fs.FileMode, gid int) error {
	defer f.m.begin().Add(-1)
	return f.File.SetOwner(mode, gid)
}

func (f *monitoredFile) SetTag(text string) error {
	defer f.m.begin().Add(-1)
	return f.File.SetTag(text)
}

func (f *monitoredFile) Writer() (bool, error) {
	defer f.m.begin().Add(-1)
	return f.File.Writer()
}

func (f *monitoredFile) Close() error {
	defer f.m.begin().Add(-1)
	return f.File.Close()
}
