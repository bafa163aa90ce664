package mount

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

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
