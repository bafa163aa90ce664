package setup

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// DropInFile is the part of the systemd unit that this package writes. It sorts before override.conf,
// so the operator's `systemctl edit` takes precedence.
const DropInFile = "/etc/systemd/system/bucket-relay.service.d/50-setup.conf"

// The directories that the unit's ProtectHome and PrivateTmp hide.
var (
	homeDirs = []string{"/home", "/var/home", "/root", "/run/user"}
	tempDirs = []string{"/tmp", "/var/tmp"}
)

// dropIn returns the settings that the packaged unit needs for this plan, or "" if it needs none.
// A path begins with "-", so that a missing directory stops only its own outbox or inbox.
func (p Plan) dropIn() string {
	var lines []string
	if p.Owner != nil && (p.Owner.Name != ServiceUser || p.IsUserChosen) {
		lines = append(lines, userSettings(p.Owner)...)
	}
	if address := p.LocalAddress(); address != defaultLocalAddress {
		lines = append(lines, "Environment="+unitWord("BUCKET_RELAY_ADDR="+address))
	}
	if p.DataDir != "" {
		lines = append(lines, "Environment="+unitWord("BUCKET_RELAY_DATA_DIR="+p.DataDir))
	}
	dirs := p.SandboxPaths()
	if slices.ContainsFunc(dirs, func(dir string) bool { return isBelow(dir, homeDirs...) }) {
		lines = append(lines, "ProtectHome=tmpfs") // hides the home directories too, but permits BindPaths
	}
	for _, dir := range dirs {
		setting := "ReadWritePaths="
		if isBelow(dir, homeDirs...) || isBelow(dir, tempDirs...) {
			setting = "BindPaths="
		}
		lines = append(lines, setting+unitWord("-"+dir))
	}
	if len(lines) == 0 {
		return ""
	}
	return "# Written by bucket-relay init, join, add or close. Make your own changes with systemctl edit.\n[Service]\n" + strings.Join(lines, "\n") + "\n"
}

// portableName matches the user names that every version of systemd accepts.
var portableName = regexp.MustCompile(`^[A-Za-z_][\w-]{0,30}$`)

// userSettings prefers a user's name, because a backup may be restored on a machine with other ids.
// An empty Group means the user's primary group, whose id systemd would reject if no database lists it.
func userSettings(user *Owner) []string {
	if portableName.MatchString(user.Name) {
		return []string{"User=" + user.Name, "Group="}
	}
	return []string{fmt.Sprint("User=", user.UID), "Group="}
}

// SandboxPaths returns the node's directories to which the packaged unit alone cannot write.
func (p Plan) SandboxPaths() []string {
	dirs := append([]string{p.DataDir, p.Archive}, p.ManagedParents()...)
	for _, s := range slices.Concat(p.listedOutboxes(), p.listedInboxes()) {
		dirs = append(dirs, s.Path)
	}
	for _, dir := range p.configured {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return dir == "" || isBelow(dir, "/srv", "/var/lib/bucket-relay") })
}

// isBelow reports whether a path is one of the parents or inside one.
func isBelow(path string, parents ...string) bool {
	return slices.ContainsFunc(parents, func(parent string) bool { return strings.HasPrefix(path+"/", parent+"/") })
}

// unitWord quotes a word for a unit file. See systemd.syntax(7).
func unitWord(word string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(word) + `"`
}
