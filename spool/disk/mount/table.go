package mount

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

const ownTable = "/proc/self/mountinfo"

// entry is one line of a mount table. See proc_pid_mountinfo(5).
type entry struct {
	id, parent string
	device     string // major:minor
	root       string // the mounted directory, as a path within its file system
	point      string
	fsType     string
	source     string
	options    string // of the file system
}

// contains reports whether dir is at or below the mount point.
func (m *entry) contains(dir string) bool { return isAtOrBelow(dir, m.point) }

func isAtOrBelow(path, top string) bool {
	rest, ok := strings.CutPrefix(path, top)
	return ok && (rest == "" || rest[0] == '/' || top == "/")
}

// exactRoot is root, except on NFS. There the table always has "/", and the source names the mounted directory.
func (m *entry) exactRoot() string {
	_, exported, hasPath := strings.Cut(m.source, ":/")
	if isNFS := m.fsType == "nfs" || m.fsType == "nfs4"; isNFS && hasPath {
		return path.Join("/", unescape.Replace(exported), m.root)
	}
	return m.root
}

// remounts reports whether m is an automount point at which the host will mount the file system of own again on
// demand. A local disk without an idle timeout does not count, because only an operator unmounts it.
func (m *entry) remounts(own entry) bool {
	hasIdleTimeout := strings.Contains(m.options, ",timeout=") && !strings.Contains(m.options, ",timeout=0,")
	return m.fsType == "autofs" && (hasIdleTimeout || !strings.HasPrefix(own.source, "/dev/"))
}

// table lists the mounts of one namespace.
type table []entry

// location identifies a directory in every namespace.
type location struct {
	device string
	path   string // within the file system
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

func parseTable(text string) (t table, _ error) {
	for line := range strings.Lines(text) {
		before, after, _ := strings.Cut(line, " - ")
		f := strings.Split(before, " ")
		fs := strings.Split(after, " ")
		if len(f) < 5 || len(fs) < 3 {
			return nil, fmt.Errorf("invalid line %q", line)
		}
		t = append(t, entry{
			id:      f[0],
			parent:  f[1],
			device:  f[2],
			root:    unescape.Replace(f[3]),
			point:   unescape.Replace(f[4]),
			fsType:  fs[0],
			source:  fs[1],
			options: fs[2],
		})
	}
	if len(t) == 0 {
		return nil, errors.New("it is empty")
	}
	return t, nil
}

// mountOf returns the mount in which a lookup of dir ends. The longest matching mount point is not always
// that mount, because a mount at a parent directory may cover it.
func (t table) mountOf(dir string) (at entry) {
	var above table
	for i := range t {
		if t[i].contains(dir) {
			above = append(above, t[i])
		}
	}
	slices.SortStableFunc(above, func(a, b entry) int { return len(a.point) - len(b.point) })
	if len(above) > 0 {
		at = above[0]
	}
	for range above {
		if i := slices.IndexFunc(above, func(m entry) bool { return m.parent == at.id && m.id != at.id }); i >= 0 {
			at = above[i]
		}
	}
	return at
}

func (t table) locate(dir string) location {
	m := t.mountOf(dir)
	return location{m.device, path.Join(m.root, strings.TrimPrefix(dir, m.point))}
}

// locateExactly is like locate, but also distinguishes the bind mounts of an NFS share. The stored origins depend on locate.
func (t table) locateExactly(dir string) location {
	m := t.mountOf(dir)
	return location{m.device, path.Join(m.exactRoot(), strings.TrimPrefix(dir, m.point))}
}

// pathOf returns a path that leads to a result of locateExactly, or "" if there is none.
func (t table) pathOf(l location) string {
	for _, m := range t {
		if m.device != l.device || !isAtOrBelow(l.path, m.exactRoot()) {
			continue
		}
		if dir := path.Join(m.point, strings.TrimPrefix(l.path, m.exactRoot())); t.locateExactly(dir) == l {
			return dir
		}
	}
	return ""
}

func (t table) hasDevice(device string) bool {
	return slices.ContainsFunc(t, func(m entry) bool { return m.device == device })
}

// hides reports whether a path is on one of systemd's placeholders.
func (t table) hides(path string) bool {
	m := t.mountOf(path)
	isEmptyHome := m.fsType == "tmpfs" && slices.Contains(HomeDirs(), m.point)
	return strings.Contains(m.root, "/systemd-private-") || isEmptyHome
}
