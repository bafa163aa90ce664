package unit

import (
	"cmp"
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Unit holds the settings of bucket-relay.service that decide what the node can reach. See systemd.exec(5).
// The zero value has no sandbox.
type Unit struct {
	User     string // a name or an id; empty for root
	UserFile string // the file whose setting User is in effect

	command                    []string
	writable, bound, covered   []string // ReadWritePaths, BindPaths and TemporaryFileSystem
	protectHome, protectSystem string
	privateTmp                 bool
}

// Read returns the unit, or nil unless systemd has a unit that runs the node with this configuration file.
func Read(ctx context.Context, configFile string) *Unit {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // see sd_booted(3)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", "show", "--value", "--property=FragmentPath,DropInPaths", "bucket-relay.service").Output()
	if err != nil {
		return nil
	}
	unloaded, _ := filepath.Glob("/etc/systemd/system/bucket-relay.service.d/*.conf") // the pattern is valid
	files := map[string]string{}                                                      // the unit applies first, and then the drop-ins by name
	for _, path := range append(strings.Fields(string(out)), unloaded...) {
		files[strings.TrimSuffix(filepath.Base(path), "bucket-relay.service")] = path
	}
	u := &Unit{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text, _ := os.ReadFile(files[name]) // a removed drop-in is listed until systemd reloads
		u.Apply(files[name], string(text))
	}
	if path, _ := filepath.Abs(configFile); !slices.Contains(u.command, path) && !slices.Contains(u.command, "--config="+path) {
		return nil
	}
	return u
}

// Apply adds the settings of a unit file or drop-in.
func (u *Unit) Apply(file, text string) {
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		name, value, _ := strings.Cut(line, "=")
		switch value = strings.TrimSpace(value); strings.TrimSpace(name) {
		case "User":
			u.User, u.UserFile = value, file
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
		case "TemporaryFileSystem":
			u.covered = withPaths(u.covered, strings.ReplaceAll(value, ":ro", ""))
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
		path = filepath.Clean(strings.TrimLeft(path, "-+"))
		target, _ := filepath.EvalSymlinks(path) // systemd follows links; the path may be missing
		list = append(list, path, cmp.Or(target, path))
	}
	return list
}

func isTrue(value string) bool { return slices.Contains([]string{"1", "yes", "true", "on"}, value) }

// The directories that ProtectHome and PrivateTmp apply to.
var (
	homeDirs = []string{"/home", "/var/home", "/root", "/run/user"}
	tempDirs = []string{"/tmp", "/var/tmp"}
)

// Hides reports whether the service cannot see a path.
func (u *Unit) Hides(path string) bool {
	return isTrue(u.protectHome) && parentOf(path, homeDirs) != "" || u.covers(path) && parentOf(path, u.bound) == ""
}

// covers reports whether the service sees an empty directory in place of one of the path's ancestors.
func (u *Unit) covers(path string) bool {
	return u.protectHome == "tmpfs" && parentOf(path, homeDirs) != "" || u.privateTmp && parentOf(path, tempDirs) != "" ||
		parentOf(path, u.covered) != ""
}

// IsReadOnly reports whether the sandbox keeps the service from writing to a path that it can see.
func (u *Unit) IsReadOnly(path string) bool {
	isProtected := u.protectSystem == "strict"
	if parentOf(path, homeDirs) != "" { // ProtectSystem leaves these to ProtectHome
		isProtected = u.protectHome == "read-only"
	}
	return isProtected && parentOf(path, slices.Concat(u.writable, u.bound)) == ""
}

// MountOf returns the directory through which the service reaches a path without passing that directory's
// ancestors, or "" if there is none.
func (u *Unit) MountOf(path string) string {
	if !u.covers(path) {
		return ""
	}
	return parentOf(path, u.bound)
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

// HiddenFromSelf reports whether this process is a service whose sandbox hides a path.
func HiddenFromSelf(path string) bool {
	if os.Getenv("INVOCATION_ID") == "" {
		return false
	}
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it, nothing is known to be hidden
	return isHiddenBy(string(mounts), path)
}

// isHiddenBy reports whether a path is on one of systemd's placeholders. See proc_pid_mountinfo(5).
func isHiddenBy(mounts, path string) (hidden bool) {
	deepest := ""
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) < 6 {
			continue
		}
		root, point := f[3], strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace(f[4])
		if len(point) >= len(deepest) && parentOf(path, []string{point}) != "" {
			deepest = point
			hidden = strings.Contains(root, "/systemd-private-") ||
				slices.Contains(homeDirs, point) && strings.Contains(line, " - tmpfs ")
		}
	}
	return hidden
}
