package device

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Check tests whether this process may read and write the devices. It returns an error if the process can read none
// of them. Otherwise it returns a note for each missing permission, because most programs need only some devices of a
// directory. The error and the notes have a remedy.
func (s Selection) Check() (notes []string, _ error) {
	var denied denials
	canReadAny := false
	for _, node := range s.Nodes {
		if perm.CheckWritable(node) == nil {
			canReadAny = true
			continue
		}
		info, err := os.Stat(node)
		if err != nil {
			return nil, err
		}
		canRead := perm.CheckReadable(node) == nil
		canReadAny = canReadAny || canRead
		denied.add(denial{group: helpfulGroup(info, canRead), canRead: canRead}, info, node)
	}
	notes = denied.explain(userdb.OwnName())
	if !canReadAny {
		return nil, errors.New(strings.Join(notes, "\n"))
	}
	return notes, nil
}

// helpfulGroup returns the name of a device's group if joining it adds a permission, or else "". It never returns
// root's group, which opens much more than the device.
func helpfulGroup(info fs.FileInfo, canRead bool) string {
	const groupRead, groupWrite = 0o040, 0o020
	needed := fs.FileMode(groupRead)
	if canRead {
		needed = groupWrite
	}
	_, gid := perm.IDs(info)
	if gid <= 0 || info.Mode()&needed == 0 {
		return ""
	}
	return userdb.GroupName(gid)
}

// denial is the reason why a process cannot fully use a device.
type denial struct {
	group   string // the group that the user lacks, or "" if no group helps
	canRead bool
}

// denials collects devices by their denial, so that each remedy appears once.
type denials struct {
	order []denial
	nodes map[denial][]string
	seen  []fs.FileInfo // a directory can have a device and a link to it
}

func (d *denials) add(reason denial, info fs.FileInfo, node string) {
	if slices.ContainsFunc(d.seen, func(other fs.FileInfo) bool { return os.SameFile(info, other) }) {
		return
	}
	d.seen = append(d.seen, info)
	if d.nodes == nil {
		d.nodes = map[denial][]string{}
	}
	if d.nodes[reason] == nil {
		d.order = append(d.order, reason)
	}
	d.nodes[reason] = append(d.nodes[reason], node)
}

func (d *denials) explain(user string) (sentences []string) {
	for _, reason := range d.order {
		sentences = append(sentences, reason.explain(user, strings.Join(d.nodes[reason], ", ")))
	}
	return sentences
}

func (d denial) explain(user, nodes string) string {
	problem := fmt.Sprintf("the user %s cannot use %s", user, nodes)
	if d.canRead {
		problem = fmt.Sprintf("the user %s may only read %s", user, nodes)
	}
	if d.group == "" {
		return fmt.Sprintf(`%s; to allow more, add a udev rule with OWNER="%s", and repeat this command`, problem, user)
	}
	return fmt.Sprintf("%s without the group %s; run 'sudo usermod -aG %s %s', and repeat this command",
		problem, d.group, message.ShellWord(d.group), message.ShellWord(user))
}
