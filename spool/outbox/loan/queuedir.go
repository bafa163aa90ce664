package loan

import (
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// queueDir is the view that [Set.Wrap] returns. It follows each loan through the renames of the outbox.
type queueDir struct {
	disk.Dir
	set *Set
}

// viewOf returns the view that d is or wraps, or nil.
func viewOf(d disk.Dir) *queueDir {
	switch d := d.(type) {
	case *queueDir:
		return d
	case interface{ Unwrap() disk.Dir }:
		return viewOf(d.Unwrap())
	}
	return nil
}

// Unwrap returns the directory below the view.
func (d *queueDir) Unwrap() disk.Dir { return d.Dir }

// lock returns the loan of an entry with its mutex held, or nil.
func (d *queueDir) lock(name string) *Loan {
	l := d.set.Of(name)
	if l == nil {
		return nil
	}
	l.mu.Lock()
	if l.dir != d || l.entry != name || l.state == removed {
		l.mu.Unlock()
		return nil
	}
	return l
}

// linkAt returns the loan of an entry that is still a link, and why it has no content. Otherwise both results are nil.
func (d *queueDir) linkAt(name string) (*Loan, error) {
	l := d.lock(name)
	if l == nil {
		return nil, nil
	}
	defer l.mu.Unlock()
	if l.state == filled {
		return nil, nil
	}
	return l, l.errLocked()
}

func (d *queueDir) Open(name string) (disk.File, error) {
	if _, err := d.linkAt(name); err != nil {
		return nil, err
	}
	return d.Dir.Open(name)
}

func (d *queueDir) Stat(name string) (disk.Stat, error) {
	if l, _ := d.linkAt(name); l != nil {
		return l.stat(), nil
	}
	return d.Dir.Stat(name)
}

// RenameNew rejects a loan, because the outbox uses it only for files that leave the queues.
func (d *queueDir) RenameNew(name string, to disk.Dir, newName string) error {
	if _, err := d.linkAt(name); err != nil {
		return err
	}
	return d.Dir.RenameNew(name, to, newName)
}

func (d *queueDir) Rename(name string, to disk.Dir, newName string) error {
	l := d.lock(name)
	if l == nil {
		return d.Dir.Rename(name, to, newName)
	}
	defer l.mu.Unlock()
	target := viewOf(to)
	if target == nil && l.state != filled {
		return l.errLocked()
	}
	d.set.add(newName, l) // before a listing can show it
	unused := newName
	err := d.Dir.Rename(name, to, newName)
	if err == nil {
		unused = name
		l.dir = target
		l.entry = newName
	}
	if name != newName { // a dead letter keeps its name
		d.set.remove(unused)
	}
	return err
}

func (d *queueDir) Remove(name string) error {
	l := d.lock(name)
	if l == nil {
		return d.Dir.Remove(name)
	}
	defer l.mu.Unlock()
	if err := disk.RemoveIfExists(d.Dir, name); err != nil {
		return err
	}
	l.state = removed
	l.closeLocked()
	d.set.remove(name)
	return nil
}

func (d *queueDir) List() (disk.Lister, error) {
	list, err := d.Dir.List()
	if err != nil {
		return nil, err
	}
	return lister{list, d.set}, nil
}

// lister reports loans as regular files.
type lister struct {
	disk.Lister
	set *Set
}

func (l lister) Next(n int) ([]disk.Entry, error) {
	entries, err := l.Lister.Next(n)
	for i, e := range entries {
		if !e.Type.IsRegular() && l.set.Of(e.Name) != nil {
			entries[i].Type = 0
		}
	}
	return entries, err
}
