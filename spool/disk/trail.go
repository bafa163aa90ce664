package disk

import "sync"

// trail has the open directories of one path below a tree's root, from the top down. One goroutine uses it at a time.
type trail []trailStep

type trailStep struct {
	name  string
	dir   Dir
	inode inode // zero until the step is reused
}

// leadsTo reports whether the step's directory is the entry of parent with the given name, as an open would find it now.
// The open directory keeps its inode from being reused.
func (s *trailStep) leadsTo(parent Dir, name string) bool {
	if s.name != name {
		return false
	}
	if s.inode == (inode{}) {
		self, _ := s.dir.Self() // it is zero after an error, and then matches nothing
		s.inode = inodeOf(self)
	}
	st, err := parent.Stat(name)
	return err == nil && s.inode.is(st)
}

// cut closes the directories from the given depth on.
func (t trail) cut(depth int) trail {
	for _, s := range t[depth:] {
		_ = s.dir.Close() // Tree.Sync makes its changes durable
	}
	return t[:depth]
}

// heldTrail keeps the last trail of a tree open while the tree is held. Safe for concurrent use.
type heldTrail struct {
	mu    sync.Mutex
	holds int
	idle  trail // nil while an operation uses it
}

func (h *heldTrail) take() trail {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.idle
	h.idle = nil
	return t
}

// put keeps a trail for the next operation, or closes it.
func (h *heldTrail) put(t trail) {
	h.mu.Lock()
	if h.holds > 0 {
		h.idle, t = t, h.idle
	}
	h.mu.Unlock()
	t.cut(0)
}

func (h *heldTrail) addHolds(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds += n
}

// Hold lets the operations of a batch share their open parent directories, until release is called. Each operation still
// checks every component of its path, so it notices a directory that was moved or replaced. That takes one system call
// for each component instead of four.
//
// Hold has no effect on Windows and on shares, where an open directory can keep other programs from renaming it.
func (t *Tree) Hold() (release func()) {
	if on, err := t.FileSystem(); err != nil || !on.IsLocal() || HasWindowsRules(t.Dir) {
		return func() {}
	}
	t.held.addHolds(1)
	return func() {
		t.held.addHolds(-1)
		t.held.put(t.held.take())
	}
}
