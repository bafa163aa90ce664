package copydir

import "github.com/bucket-relay/bucket-relay/spool/disk"

// handle is a directory that keeps its last subdirectory open, because consecutive files usually share their parents. Only
// Path is safe for concurrent use.
type handle struct {
	disk.Dir // nil while it is closed
	path     string
	shares   int // the users beyond the first
	last     *handle
	lastName string
}

func (h *handle) Path() string { return h.path }

// Unwrap returns the underlying directory.
func (h *handle) Unwrap() disk.Dir { return h.Dir }

// Sub never creates a directory.
func (h *handle) Sub(name string, _ bool) (disk.Dir, error) {
	if h.last == nil || h.lastName != name {
		sub, err := h.Dir.Sub(name, false)
		if err != nil {
			return nil, err
		}
		h.forget()
		h.last = &handle{Dir: sub, path: sub.Path()}
		h.lastName = name
	}
	h.last.shares++
	return h.last, nil
}

// forget makes the next Sub look up its name again.
func (h *handle) forget() {
	if h.last != nil {
		_ = h.last.Close() // it was only read
		h.last = nil
	}
}

func (h *handle) Close() error {
	if h.shares > 0 {
		h.shares--
		return nil
	}
	h.forget()
	dir := h.Dir
	h.Dir = nil
	return dir.Close()
}
