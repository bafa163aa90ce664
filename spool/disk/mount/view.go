package mount

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ErrReplaced is returned by [View.Check] when the host has moved, removed or replaced a directory.
var ErrReplaced = errors.New("the host has another disk or directory")

// UnreachableVariable is the environment variable that lists the directories that were left out of the sandbox. It maps
// each path to its cause and an optional remedy, in the format of a URL's query.
const UnreachableVariable = "BUCKET_RELAY_UNREACHABLE"

// maxAge limits how long the tables are cached. The kernel signals a mount or unmount at once, but not the
// renaming of a mounted directory.
const maxAge = time.Second

// maxReads limits the attempts to read a table that keeps changing.
const maxReads = 5

// Source provides the mount tables, in the format of /proc/PID/mountinfo.
type Source interface {
	// Read returns the tables of the host and of this process.
	Read() (host, own string, err error)
	// Changed reports whether a table has changed since the previous call.
	Changed() bool
}

// View compares the directories of this process with the host's. A nil View accepts every directory.
// Safe for concurrent use.
type View struct {
	source  Source
	unit    string // the systemd unit, for remedies
	sources Sources

	mu         sync.Mutex // guards the fields below; never held while a disk is accessed
	first, now tables
	read       time.Time // zero if now is outdated
}

type tables struct{ host, own table }

// locate returns the directories to which a path leads on the host and in this process.
func (t tables) locate(dir string) [2]location {
	return [2]location{t.host.locate(dir), t.own.locate(dir)}
}

// New returns a View for the given systemd unit. sources has the deliberate differences between the tables, as with
// BindPaths=/a:/b.
func New(source Source, unit string, sources Sources) *View {
	v := &View{source: source, unit: unit, sources: sources}
	_, _, _ = v.load() // Check retries and reports the error
	return v
}

// load returns the tables at the start and the current ones.
func (v *View) load() (first, now tables, _ error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.source.Changed() && time.Since(v.read) < maxAge {
		return v.first, v.now, nil
	}
	v.read = time.Time{}
	now, err := v.readTablesLocked()
	if err != nil {
		return first, now, fmt.Errorf("read the mount table: %w", err)
	}
	v.now = now
	v.read = time.Now()
	if v.first.host == nil {
		v.first = now
	}
	return v.first, now, nil
}

// readTablesLocked reads and parses the host's table and the process's own.
func (v *View) readTablesLocked() (now tables, _ error) {
	host, own, err := v.readStable()
	if err != nil {
		return now, err
	}
	now.host, err = parseTable(host)
	if err != nil {
		return now, err
	}
	now.own, err = parseTable(own)
	return now, err
}

// readStable reads the tables again if they have changed meanwhile. A table takes several system calls to
// read, so a change can make it inconsistent. A change during the last read stays signaled for the next call.
func (v *View) readStable() (host, own string, err error) {
	for reads := 1; ; reads++ {
		host, own, err = v.source.Read()
		if err != nil || reads == maxReads || !v.source.Changed() {
			return host, own, err
		}
	}
}

// Check returns a *spool.RemedyError if the host no longer has the directory that this process finds at path.
// The result reflects every mount and unmount that ended before the call. A path that cannot be resolved is
// no error, because opening it fails too.
func (v *View) Check(path string) error {
	if v == nil {
		return nil
	}
	dir, err := resolve(path)
	if err != nil {
		return nil
	}
	first, now, err := v.load()
	if err != nil {
		return err
	}
	if err := v.checkNotRedirected(first, now, dir); err != nil {
		return err
	}
	at := now.locate(dir)
	if at[0] == at[1] {
		return nil
	}
	switch host, own := now.host.mountOf(dir), now.own.mountOf(dir); {
	case host.remounts(own):
		return nil
	case !now.host.hasDevice(own.device):
		return &spool.RemedyError{
			Err:    message.Errorf("the host has unmounted the disk of %s", message.Path(path)),
			Remedy: message.Of("mount the same disk again; if it is mounted already, or to release it or use another disk, " + v.restart()),
		}
	case at != first.locate(dir):
		return &spool.RemedyError{
			Err:    fmt.Errorf("%w at %s than the service's sandbox, or none", ErrReplaced, path),
			Remedy: message.Of("mount or restore the intended directory; if this message remains, " + v.restart()),
		}
	}
	return nil
}

// Open is [disk.Open] for a directory that passes Check.
func (v *View) Open(path string) (disk.Dir, error) {
	if err := v.Check(path); err != nil {
		return nil, err
	}
	return disk.Open(path)
}

// CheckVisible returns a *spool.RemedyError if path is missing in a part of the file system that the sandbox
// hides. Such a directory does not appear when the host mounts or creates it.
func (v *View) CheckVisible(path string) error {
	if v == nil {
		return nil
	}
	if _, err := resolve(path); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	first, now, err := v.load()
	if at := now.locate(path); err != nil || at[0] == at[1] {
		return err
	}
	if cause, remedy := whyOmitted(path); cause != "" {
		return &spool.RemedyError{
			Err:    message.Errorf("%s was unreachable when the service started: %s", message.Path(path), cause),
			Remedy: message.Of(cmp.Or(remedy, "repair its disk or share and mount it again") + ", then " + v.restart()),
		}
	}
	if isUnbound := now.own.hides(path) && !first.own.hides(path); isUnbound { // see Rebind
		return &spool.RemedyError{
			Err:    message.Errorf("%s leads through a new symbolic link, which the running service does not follow", message.Path(path)),
			Remedy: message.Of("restore the directory, or " + v.restart()),
		}
	}
	return &spool.RemedyError{
		Err:    message.Errorf("%s was missing when the service started, or its sandbox hides the directory", message.Path(path)),
		Remedy: message.Format("mount or create it, then %s; if it stays hidden, open it for the service with %s", v.restart(), message.Run("add").AsRoot().Mention()),
	}
}

// whyOmitted returns the cause if a path was left out of this process's sandbox as unreachable. Both results may be "".
func whyOmitted(path string) (cause, remedy string) {
	omitted, _ := url.ParseQuery(os.Getenv(UnreachableVariable)) // the valid part is used
	for dir, texts := range omitted {
		if isAtOrBelow(path, dir) {
			return texts[0], strings.Join(texts[1:], "")
		}
	}
	return "", ""
}

// IsRemounted reports whether a mount or unmount since the start has changed where a path leads on the host.
func (v *View) IsRemounted(path string) bool {
	if v == nil {
		return false
	}
	first, now, err := v.load()
	return err == nil && first.host.locate(path) != now.host.locate(path)
}

// MountPoint returns the host's mount point for the directory at path, or "" if that is unknown.
func (v *View) MountPoint(path string) string {
	if v == nil {
		return ""
	}
	dir, err := resolve(path)
	if err != nil {
		return ""
	}
	_, now, err := v.load()
	if at := now.locate(dir); err != nil || at[0] != at[1] {
		return ""
	}
	return now.host.mountOf(dir).point
}

// PointsBelow returns the host's mount points below a directory, as relative paths with slashes. A nil View uses the
// table of this process. A system without a mount table has none.
func (v *View) PointsBelow(path string) (points []string) {
	dir, err := resolve(path)
	if err != nil {
		return nil
	}
	var now tables
	if v == nil {
		now.host, _ = readOwnTable()
	} else {
		_, now, _ = v.load() // Check reports the error
	}
	for _, m := range now.host {
		if rest, isBelow := strings.CutPrefix(m.point, strings.TrimSuffix(dir, "/")+"/"); isBelow && rest != "" {
			points = append(points, rest)
		}
	}
	return points
}

func (v *View) restart() string { return fmt.Sprintf("run `sudo systemctl restart %s`", v.unit) }

func resolve(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}
