package preflight

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Risks returns a warning for each disk or share whose failure would keep the whole service from starting. That
// takes a unit of an earlier version, or a path in a drop-in of the operator.
// On Windows it warns about a token that other users can read. Elsewhere the loader rejects such a file.
// The result includes [Check.ChildFileSystems].
func (c Check) Risks() config.Problems {
	ps := c.risks(mount.ListAttached())
	token := c.Config.Security.TokenFile
	if isOpen, _ := service.UsersCanRead(token); isOpen && token != "" && service.IsBuiltIn { // the loader reports an error
		ps.Add(c.Config.At("network.token_file"), message.Of("remove their access with icacls"), "other users of this machine can read %s", token)
	}
	return append(ps, c.ChildFileSystems()...)
}

func (c Check) risks(attached []mount.Attached) (ps config.Problems) {
	if c.Unit == nil {
		return nil
	}
	dirs := c.Config.Directories()
	var reported []string // an automount has two entries
	for _, m := range attached {
		i := slices.IndexFunc(dirs, func(dir config.Directory) bool { return m.Holds(dir.Resolved) })
		if i < 0 || m.Holds(c.Config.DataDir) || !c.Unit.Enters(m) {
			continue
		}
		remedy := message.Format("run %s, and remove your own ReadWritePaths for it, if any", message.Run("add").AsRoot().Mention())
		if service.IsPrivate(dirs[i].Resolved) {
			if !m.IsShare {
				continue
			}
			remedy = message.Of("install the current systemd units, and remove your own BindPaths for it, if any")
		}
		if !slices.Contains(reported, m.Point) {
			reported = append(reported, m.Point)
			ps.Add(dirs[i].At, remedy, "systemd cannot start the service while the file system at %s is unreachable", m.Point)
		}
	}
	return ps.Sorted(c.Config.File)
}
