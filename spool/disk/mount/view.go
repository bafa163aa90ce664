package mount

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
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

// systemd follows any symbolic link in BindPaths as root, and a user can create the link after [Probe]. The sandbox then
// shows the link's target under the configured path, and hides the link. Root therefore records before the start where
// each bind mount may lead, and the process compares its mounts with that record.

// Bind is a bind mount that a unit asks for.
type Bind struct {
	Source string // on the host
	Point  string // in the sandbox
}

// Sources maps mount points of a sandbox to the directories of the host that they may show. The directories have no
// symbolic links. A mount point may also show the host's directory of the same path.
type Sources map[string][]string

// SourcesFile holds the encoded Sources of the packaged units. It is missing if there are none.
const SourcesFile = "/run/bucket-relay-mounts"

// ResolveSources follows the links in the binds under the rule of package safepath. It omits a source that is
// unreachable. Like [Probe], it is meant for short-lived processes.
func ResolveSources(binds []Bind) Sources {
	var paths []string
	for _, b := range binds {
		paths = append(paths, b.Source)
	}
	var mu sync.Mutex // guards resolved, because a lookup may outlast the probe
	resolved := map[string]string{}
	probe(paths, func(source string) error {
		dir, err := safepath.EvalSymlinks(source)
		mu.Lock()
		defer mu.Unlock()
		resolved[source] = dir
		return err
	})
	mu.Lock()
	defer mu.Unlock()
	sources := Sources{}
	for _, b := range binds {
		dir := resolved[b.Source]
		if dir != "" && dir != b.Point && !slices.Contains(sources[b.Point], dir) {
			sources[b.Point] = append(sources[b.Point], dir)
		}
	}
	return sources
}

// Encode returns the sources in the format of a URL's query, which preserves any path.
func (s Sources) Encode() string { return url.Values(s).Encode() }

func parseSources(text string) Sources {
	values, _ := url.ParseQuery(text) // the valid part is used
	return Sources(values)
}

// showsConfigured reports whether the sandbox shows the directory that was configured for dir.
func (s Sources) showsConfigured(t tables, dir string) bool {
	shown := t.own.locateExactly(dir)
	if shown == t.host.locateExactly(dir) {
		return true
	}
	for point, sources := range s {
		if !isAtOrBelow(dir, point) {
			continue
		}
		isShown := func(source string) bool {
			return shown == t.host.locateExactly(path.Join(source, strings.TrimPrefix(dir, point)))
		}
		if slices.ContainsFunc(sources, isShown) {
			return true
		}
	}
	return false
}

// checkNotRedirected returns a *spool.RemedyError if the sandbox has shown another directory than the configured one
// since its start, at dir or below it.
func (v *View) checkNotRedirected(first, now tables, dir string) error {
	paths := []string{dir}
	for _, m := range first.own {
		if isAtOrBelow(m.point, dir) {
			paths = append(paths, m.point)
		}
	}
	for _, path := range paths {
		if !v.isRedirected(first, now, path) {
			continue
		}
		shown := cmp.Or(now.host.pathOf(now.own.locateExactly(path)), "another directory")
		return &spool.RemedyError{
			Err:    message.Errorf("a symbolic link or BindPaths redirects %s to %q in the service's sandbox", message.Path(path), shown),
			Remedy: message.Format("restore the directory and %s; if you trust the link or the mount, use the real path %q", v.restart(), shown),
		}
	}
	return nil
}

func (v *View) isRedirected(first, now tables, dir string) bool {
	if v.sources.showsConfigured(first, dir) || v.sources.showsConfigured(now, dir) {
		return false
	}
	own := first.own.mountOf(dir)
	host := first.host.mountOf(dir)
	isOnHost := first.host.hasDevice(own.device) || now.host.hasDevice(own.device)
	return isOnHost && !own.belongsToSandbox() && !host.remounts(own)
}

// belongsToSandbox reports whether systemd makes a mount for its own purposes, at a path that no user can change.
func (m *entry) belongsToSandbox() bool {
	isPlaceholder := slices.Contains(append(HomeDirs(), "/tmp", "/var/tmp"), m.point)
	isInaccessible := strings.HasPrefix(m.root, "/systemd/inaccessible/") || strings.HasPrefix(m.root, "/run/systemd/inaccessible/")
	isInterface := slices.ContainsFunc([]string{"/run/systemd", "/run/credentials", "/proc", "/sys"}, func(dir string) bool {
		return isAtOrBelow(m.point, dir)
	})
	return isPlaceholder || isInaccessible || isInterface
}
