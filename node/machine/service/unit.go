package service

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// Unit holds the settings of bucket-relay.service that decide what the node can reach. See systemd.exec(5).
// The zero value has no sandbox.
type Unit struct {
	User     string   // a name or an id; empty for root
	UserFile string   // the file whose setting User is in effect
	Closed   []string // see Settings
	Former   []string // see Settings

	command                    []string
	writable, bound, covered   []string // ReadWritePaths, BindPaths and TemporaryFileSystem
	boundReadOnly              []string
	inaccessible               []string
	mountPoints                []string // that the drop-in has recorded
	protectHome, protectSystem string
	isPrepared                 bool     // the unit wants prepareUnit
	optional                   []string // the paths that prepareUnit can omit
	capabilities               []string // from AmbientCapabilities
	privateTmp                 bool
}

// Apply adds the settings of a unit file or drop-in.
func (u *Unit) Apply(file, text string) {
	if file == DropInFile {
		u.optional = optionalPaths(text)
	}
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		name, value, _ := strings.Cut(line, "=")
		switch value = strings.TrimSpace(value); strings.TrimSpace(name) {
		case "User":
			u.User = value
			u.UserFile = file
		case "AmbientCapabilities":
			u.applyCapabilities(value)
		case "Wants":
			u.isPrepared = u.isPrepared || slices.Contains(words(value), prepareUnit)
		case "ExecStart":
			u.command = words(value)
		case "ReadWritePaths", "ReadWriteDirectories":
			u.writable = withPaths(u.writable, value)
		case "StateDirectory":
			for _, name := range words(value) {
				u.bound = append(u.bound, "/var/lib/"+name)
			}
		case "BindPaths":
			u.bound = withPaths(u.bound, value)
		case "BindReadOnlyPaths":
			u.boundReadOnly = withPaths(u.boundReadOnly, value)
		case "InaccessiblePaths", "InaccessibleDirectories":
			u.inaccessible = withPaths(u.inaccessible, value)
		case "TemporaryFileSystem":
			u.covered = withPaths(u.covered, strings.ReplaceAll(value, ":ro", ""))
		case closedSetting:
			u.Closed = withPaths(u.Closed, value)
		case formerSetting:
			u.Former = withPaths(u.Former, value)
		case mountPointSetting:
			u.mountPoints = withPaths(u.mountPoints, value)
		case "ProtectHome":
			u.protectHome = value
		case "ProtectSystem":
			u.protectSystem = value
		case "PrivateTmp":
			u.privateTmp = isTrue(value)
		}
	}
}

var word = regexp.MustCompile(`"((?:\\.|[^"\\])*)"|'([^']*)'|(\S+)`)

// words splits a value. See systemd.syntax(7).
func words(value string) (all []string) {
	for _, m := range word.FindAllStringSubmatch(value, -1) {
		all = append(all, strings.NewReplacer(`\\`, `\`, `\"`, `"`, "%%", "%").Replace(cmp.Or(m[1:]...)))
	}
	return all
}

// withPaths extends a list of paths. An empty value resets the list.
func withPaths(list []string, value string) []string {
	if value == "" {
		return nil
	}
	for _, path := range words(value) {
		list = append(list, filepath.Clean(strings.TrimLeft(path, "-+")))
	}
	return list
}

// withTargets adds the targets of symbolic links, which systemd follows. It hangs if a disk does, so Apply avoids it.
func withTargets(paths []string) (all []string) {
	for _, path := range paths {
		target, _ := filepath.EvalSymlinks(path) // the path may be missing
		all = append(all, path, cmp.Or(target, path))
	}
	return all
}

func isTrue(value string) bool { return slices.Contains([]string{"1", "yes", "true", "on"}, value) }

// The directories that ProtectHome and PrivateTmp apply to.
var (
	homeDirs = mount.HomeDirs()
	tempDirs = []string{"/tmp", "/var/tmp"}
)

// Hides reports whether the service cannot see a path.
func (u *Unit) Hides(path string) bool {
	if isTrue(u.protectHome) && parentOf(path, homeDirs) != "" {
		return true
	}
	return u.covers(path) && parentOf(path, withTargets(u.bound)) == ""
}

// covers reports whether the service sees an empty directory in place of one of the path's ancestors.
func (u *Unit) covers(path string) bool {
	inEmptyHome := u.protectHome == "tmpfs" && parentOf(path, homeDirs) != ""
	inPrivateTmp := u.privateTmp && parentOf(path, tempDirs) != ""
	return inEmptyHome || inPrivateTmp || parentOf(path, withTargets(u.covered)) != ""
}

// IsReadOnly reports whether the sandbox keeps the service from writing to a path that it can see.
func (u *Unit) IsReadOnly(path string) bool {
	isProtected := u.protectSystem == "strict"
	if parentOf(path, homeDirs) != "" { // ProtectSystem leaves these to ProtectHome
		isProtected = u.protectHome == "read-only"
	}
	return isProtected && parentOf(path, withTargets(slices.Concat(u.writable, u.bound))) == ""
}

// MountOf returns the directory through which the service reaches a path without passing that directory's
// ancestors, or "" if there is none.
func (u *Unit) MountOf(path string) string {
	if !u.covers(path) {
		return ""
	}
	return parentOf(path, withTargets(u.bound))
}

// Enters reports whether systemd must look up a path on a file system before it can start the service.
func (u *Unit) Enters(m mount.Attached) bool {
	required := slices.DeleteFunc(slices.Concat(u.writable, u.bound), func(path string) bool {
		return u.isPrepared && slices.Contains(u.optional, path)
	})
	return slices.ContainsFunc(withTargets(required), m.Holds)
}

// MountPoints returns the mount points of the attached disks and shares. It adds the mount points that the unit has
// recorded. u may be nil.
func MountPoints(u *Unit) (points []string) {
	for _, m := range mount.ListAttached() {
		points = append(points, m.Point)
	}
	if u != nil {
		points = append(points, u.mountPoints...)
	}
	return points
}

// parentOf returns the outermost of the directories that is or contains the path, or "".
func parentOf(path string, dirs []string) string {
	for _, dir := range slices.Sorted(slices.Values(dirs)) {
		if strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/") {
			return dir
		}
	}
	return ""
}
