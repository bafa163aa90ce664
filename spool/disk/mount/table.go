package mount

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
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

// Origin says where a directory is stored. Its exported fields stay the same after a reboot, in a sandbox, and when
// the directory is removed and created again.
type Origin struct {
	Path       string // with symbolic links resolved
	FileSystem string // the type and id of the file system
	Dir        string // the path within the file system, which distinguishes bind mounts and container volumes

	mount entry
}

// OriginOf returns the origin of the directory at path. It fails on a system without a mount table.
func OriginOf(path string) (Origin, error) {
	dir, err := resolve(path)
	if err != nil {
		return Origin{}, err
	}
	id, err := fileSystemID(dir) // first, because it triggers an automount
	if err != nil {
		return Origin{}, err
	}
	own, err := readOwnTable()
	if err != nil {
		return Origin{}, err
	}
	return own.originOf(dir, id), nil
}

func (t table) originOf(dir, fileSystemID string) Origin {
	m := t.mountOf(dir)
	o := Origin{Path: dir, FileSystem: m.fsType, Dir: t.locate(dir).path, mount: m}
	if m.fsType != "tmpfs" { // which is empty and has a new id after every boot
		o.FileSystem += ":" + fileSystemID
	}
	return o
}

// IsMountPoint reports whether the directory itself is mounted. Unlike [IsPoint], it detects every bind mount.
func (o Origin) IsMountPoint() bool { return o.mount.point == o.Path }

// IsCovered reports whether the directory's mount still exists, but another mount hides the directory.
func (o Origin) IsCovered() bool {
	own, err := readOwnTable()
	return err == nil && own.covers(o)
}

func (t table) covers(o Origin) bool {
	isSame := func(m entry) bool { return m.id == o.mount.id && m.device == o.mount.device }
	return slices.ContainsFunc(t, isSame) && !isSame(t.mountOf(o.Path))
}

// CoveredFrom returns the parent of each mount point at or above dir. From such a parent, [OpenUncovered] leads to
// another directory with the same path. It does not resolve symbolic links.
func CoveredFrom(dir string) (parents []string) {
	own, _ := readOwnTable() // without it, no mount is known
	for _, m := range own {
		parent := path.Dir(m.point)
		if m.point == "/" || !m.contains(dir) || slices.Contains(parents, parent) {
			continue
		}
		under := own.locate(parent)
		under.path = path.Join(under.path, strings.TrimPrefix(dir, parent))
		isBoundToItself := under == own.locate(dir)
		if !isBoundToItself && own.mountOf(parent).fsType != "autofs" {
			parents = append(parents, parent)
		}
	}
	return parents
}

func readOwnTable() (table, error) {
	text, err := os.ReadFile(ownTable)
	if err != nil {
		return nil, err
	}
	return parseTable(string(text))
}

// Attached is a file system that can fail while the machine keeps working.
type Attached struct {
	Point   string
	IsShare bool // it depends on a server or a process, or is mounted on demand
}

// Holds reports whether a path is at or below the mount point.
func (a Attached) Holds(path string) bool { return isAtOrBelow(path, a.Point) }

// shareTypes lists the types of shares, without a subtype such as ".sshfs".
var shareTypes = []string{
	"9p", "afs", "autofs", "beegfs", "ceph", "cifs", "fuse", "fuseblk", "gpfs", "lustre", "nfs", "nfs4", "smb3", "vboxsf", "virtiofs",
}

// ListAttached returns all mounts except the machine's own: the root, and the local file systems directly below it,
// such as /var. It accesses none of them. A system without a mount table has none.
func ListAttached() []Attached {
	own, _ := readOwnTable()
	return own.attached()
}

func (t table) attached() (all []Attached) {
	for _, m := range t {
		fsType, _, _ := strings.Cut(m.fsType, ".")
		isShare := slices.Contains(shareTypes, fsType)
		if m.point != "/" && (isShare || path.Dir(m.point) != "/") {
			all = append(all, Attached{Point: m.point, IsShare: isShare})
		}
	}
	return all
}

// IsUnreachable reports whether an error comes from a failed disk, or from a share without its server.
func IsUnreachable(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains(
		[]syscall.Errno{syscall.ENOTCONN, syscall.ESTALE, syscall.EHOSTDOWN, syscall.EIO, syscall.ENODEV, syscall.ETIMEDOUT},
		errno,
	)
}
