package disk

import (
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Walk is a Lister that reads a directory recursively and returns paths as names. It skips files
// and directories whose names begin with a dot. A directory that is unreadable, the node's own or deeper than
// spool.MaxDepth is returned as an entry. Walk holds two open descriptors per level.
type Walk struct {
	Dirs int // number of directories entered so far
	// Skip, if not nil, reports whether a directory below is left out together with its contents.
	Skip func(path string) bool
	// Omitted, if not nil, is called for each hidden entry and each empty subdirectory.
	Omitted func(path string)
	// Fills, if not nil, makes the walk return the entries of a whole tree. Only reserved names then count as hidden. A
	// subdirectory for whose entries Fills is never true is returned like a file, with a slash at the end of its name.
	Fills  func(Entry) bool
	enter  func(path string) // called before a subdirectory is read
	levels []level           // from the top down
}

// level is a directory that is being read.
type level struct {
	dir        Dir
	list       Lister
	path       string   // prefix of its entries: "" or "sub/"
	subs       []string // subdirectories that are still to be read
	hasEntries bool
}

// Walk starts reading the tree. If enter is not nil, it is called with the path of each
// subdirectory before that directory is read.
func (t *Tree) Walk(enter func(path string)) (*Walk, error) {
	list, err := t.List()
	if err != nil {
		return nil, err
	}
	return &Walk{Dirs: 1, enter: enter, levels: []level{{dir: t.Dir, list: list}}}, nil
}

// Next returns up to n entries, and io.EOF at the end. It may return no entries and a nil error.
func (w *Walk) Next(n int) ([]Entry, error) {
	if len(w.levels) == 0 {
		return nil, io.EOF
	}
	l := &w.levels[len(w.levels)-1]
	if last := len(l.subs) - 1; last >= 0 {
		name := l.subs[last]
		l.subs = l.subs[:last]
		return w.descend(l.dir, name, l.path+name)
	}
	es, err := l.list.Next(n)
	if errors.Is(err, io.EOF) {
		return w.endLevel(l)
	}
	out := es[:0]
	for _, e := range es {
		l.hasEntries = l.hasEntries || w.Fills == nil || w.Fills(Entry{Name: l.path + e.Name, Type: e.Type})
		if w.isHidden(e.Name) {
			w.omit(l.path + e.Name)
			continue
		}
		if e.Type.IsDir() && len(w.levels) <= spool.MaxDepth {
			l.subs = append(l.subs, e.Name)
			continue
		}
		e.Name = l.path + e.Name
		out = append(out, e)
	}
	return out, err
}

func (w *Walk) isHidden(name string) bool {
	if w.Fills != nil {
		return spool.IsReserved(name)
	}
	return spool.IsHidden(name)
}

// endLevel leaves a directory that has been read completely.
func (w *Walk) endLevel(l *level) (empty []Entry, _ error) {
	switch {
	case l.hasEntries || l.path == "":
	case w.Fills != nil:
		empty = []Entry{{Name: l.path}}
	default:
		w.omit(strings.TrimSuffix(l.path, "/"))
	}
	return empty, w.ascend()
}

func (w *Walk) omit(path string) {
	if w.Omitted != nil {
		w.Omitted(path)
	}
}

// descend starts reading a subdirectory. It skips a directory that has been removed meanwhile.
func (w *Walk) descend(in Dir, name, path string) ([]Entry, error) {
	if w.Skip != nil && w.Skip(path) {
		return nil, nil
	}
	w.Dirs++
	d, err := in.Sub(name, false)
	if w.enter != nil && !IsOwn(err) {
		w.enter(path)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe) {
		return nil, nil
	}
	if err != nil {
		return []Entry{{Name: path, Type: fs.ModeDir}}, nil
	}
	list, err := d.List()
	if err != nil {
		return []Entry{{Name: path, Type: fs.ModeDir}}, d.Close()
	}
	w.levels = append(w.levels, level{dir: d, list: list, path: path + "/"})
	return nil, nil
}

// ascend closes the current directory and returns to its parent.
func (w *Walk) ascend() error {
	last := len(w.levels) - 1
	l := w.levels[last]
	w.levels = w.levels[:last]
	if last == 0 { // the caller owns the root
		return errors.Join(l.list.Close(), io.EOF)
	}
	return errors.Join(l.list.Close(), l.dir.Close())
}

// Close ends the walk.
func (w *Walk) Close() error {
	var errs []error
	for len(w.levels) > 0 {
		if err := w.ascend(); !errors.Is(err, io.EOF) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
