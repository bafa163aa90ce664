package service

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

const (
	// UnitDir holds the operator's units and drop-ins.
	UnitDir = "/etc/systemd/system"
	// DropInFile has the node's Settings. It sorts before override.conf, so the operator's `systemctl edit` takes precedence.
	DropInFile = UnitDir + "/" + unitName + ".d/50-setup.conf"
)

// Worker is the command whose template is independent of the node: it gets neither the node's user nor its directories.
const Worker = "work"

// Connectors returns the commands whose systemd templates follow the node's settings.
func Connectors() []string { return []string{"each", "fetch"} }

// DropIns returns the path of the node's drop-in, followed by the paths for the templates.
func DropIns(node string) []string {
	paths := []string{node}
	for _, name := range Connectors() {
		paths = append(paths, templateDropIn(node, name))
	}
	return paths
}

func templateDropIn(node, command string) string {
	return filepath.Join(node, "..", "..", "bucket-relay-"+command+"@.service.d", filepath.Base(node))
}

// Settings are the differences between a node and the packaged unit. Each field may be empty.
type Settings struct {
	User    *userdb.User
	Address string // at which commands reach the node
	DataDir string
	Dirs    []string // the directories that the node writes to, except DataDir
	Copied  []string // directories whose files the node only reads
	Closed  []string // former outboxes, which the node only reads
	Former  []string // other directories that the node has used, for a later change of its user
	// MountPoints lists where the attached disks and shares are mounted. See [MountPoints].
	MountPoints []string
	// ReadsAll lets the service read files whatever their owner and mode.
	ReadsAll bool
}

// DropIn returns the text of the drop-in, or "" if none is needed.
func (s Settings) DropIn() string {
	var lines []string
	if s.User != nil {
		lines = append(lines, userSettings(s.User)...)
	}
	if s.ReadsAll {
		lines = append(lines, readAllSettings()...)
	}
	if s.Address != "" {
		lines = append(lines, "Environment="+unitWord("BUCKET_RELAY_ADDR="+s.Address))
	}
	if s.DataDir != "" {
		lines = append(lines, "Environment="+unitWord("BUCKET_RELAY_DATA_DIR="+s.DataDir))
	}
	lines = append(lines, s.sandboxSettings()...)
	if len(lines) == 0 {
		return ""
	}
	return "[Service]\n" + strings.Join(lines, "\n") + "\n"
}

// portableName matches the user names that every version of systemd accepts.
var portableName = regexp.MustCompile(`^[A-Za-z_][\w-]{0,30}$`)

// userSettings prefers a user's name, because a backup may be restored on a machine with other ids.
// An empty Group means the user's primary group, whose id systemd would reject if no database lists it.
func userSettings(user *userdb.User) []string {
	if portableName.MatchString(user.Name) {
		return []string{"User=" + user.Name, "Group="}
	}
	return []string{fmt.Sprint("User=", user.UID), "Group="}
}

// unitWord quotes a word for a unit file. See systemd.syntax(7).
func unitWord(word string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(word) + `"`
}

// ReplaceUser returns a unit file or drop-in that names a user in place of the former one, whose name and id may be from
// another machine.
func ReplaceUser(text, formerName string, formerID int, user *userdb.User) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		value = strings.TrimSpace(value)
		isFormer := value == formerName || value == fmt.Sprint(formerID)
		if strings.TrimSpace(name) == "User" && isFormer && value != "" && value != user.Name {
			lines[i] = userSettings(user)[0]
		}
	}
	changed := strings.Join(lines, "\n")
	if changed == text {
		return text
	}
	return formerGroup(formerName).ReplaceAllString(changed, "Group=")
}

// formerGroup matches the setting for a user's primary group: an id, as version 0.5.0 wrote it, or the user's name.
func formerGroup(user string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^Group=(\d+|` + regexp.QuoteMeta(user) + `)$`)
}
