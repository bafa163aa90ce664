package config

import (
	"fmt"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config/unit"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

var remedySandbox = message.Format("open it for the service with %s", message.Run("add").AsRoot())

// InUnit returns a configuration whose [Config.ObstaclesFor] judges directories as a systemd service sees them.
// u may be nil.
func (c Config) InUnit(u *unit.Unit) Config {
	c.source.unit = u
	return c
}

// serviceView is the file system as the node sees it.
type serviceView struct {
	unit   unit.Unit
	mounts map[string]*os.File // the directories that systemd mounts into the sandbox, by path
}

// openView opens the sandbox's mounts with the caller's permissions, as systemd does with root's.
func (c Config) openView() serviceView {
	if c.source.unit == nil {
		return serviceView{}
	}
	v := serviceView{*c.source.unit, map[string]*os.File{}}
	for _, path := range c.WritableDirs() {
		if mount := v.unit.MountOf(path); mount != "" && v.mounts[mount] == nil {
			if f, err := safepath.OpenDir(mount); err == nil { // otherwise the test of the path itself fails
				v.mounts[mount] = f
			}
		}
	}
	return v
}

func (v serviceView) close() {
	for _, f := range v.mounts {
		_ = f.Close() // only read
	}
}

// checkWritable is the function checkWritable without the ancestors that the service never passes.
func (v serviceView) checkWritable(path string) error {
	if mount := v.unit.MountOf(path); v.mounts[mount] != nil {
		path = fmt.Sprintf("/proc/self/fd/%d/.%s", v.mounts[mount].Fd(), strings.TrimPrefix(path, mount))
	}
	return checkWritable(path)
}

// checkOpened reports whether the sandbox lets the service write to a directory, and records a problem otherwise.
func (v serviceView) checkOpened(ps *Problems, u directory) bool {
	switch {
	case v.unit.Hides(u.path) || v.unit.Hides(u.resolved):
		reportHidden(ps, u)
	case v.unit.IsReadOnly(u.resolved):
		ps.addText(u.at, remedySandbox, "%s %s is read-only in the sandbox of the systemd service", u.role, u.path)
	default:
		return true
	}
	return false
}

func reportHidden(ps *Problems, u directory) {
	ps.addText(u.at, remedySandbox, "%s %s is hidden by the sandbox of the systemd service", u.role, u.path)
}
