package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// This file protects the directories of the service on Windows, where no package has created them and modes mean nothing.

// CheckServiceAccess returns an error if a file is the configuration of the service on Windows, and either the caller
// cannot use it or an ordinary user may have written it.
func CheckServiceAccess(file string) error {
	switch dir := filepath.Dir(file); {
	case !config.IsWindowsService(file) || !config.Exists(dir):
		return nil
	case !service.IsAdmin():
		return fmt.Errorf("%s belongs to the service; run the command %s", file, service.AsAdmin)
	default:
		return checkTrusted(dir, service.Private)
	}
}

func checkTrusted(dir string, access service.Access) error {
	if err := service.CheckDir(dir, access); err != nil {
		return fmt.Errorf("%w, so the service cannot trust it; move it away, and run join again", err)
	}
	return nil
}

// makeServiceDirs creates the directory of the configuration and, for a new node, the default base directory.
func (c *Change) makeServiceDirs(in *installer) error {
	if !config.IsWindowsService(c.file) {
		return nil
	}
	if err := in.makeProtected(filepath.Dir(c.file), service.Private); err != nil || !c.usesServiceDir {
		return err
	}
	if err := in.makeProtected(ServiceDir, service.Listable); err != nil {
		return fmt.Errorf("%w, or choose another base directory with --dir", err)
	}
	parents := config.Managed{BaseDir: ServiceDir}.Parents()
	return errors.Join(in.makeProtected(parents[0], service.SharedBelow), in.makeProtected(parents[1], service.SharedBelow))
}

func (in *installer) makeProtected(dir string, access service.Access) error {
	if err := service.CreateDir(dir, access); errors.Is(err, fs.ErrExist) {
		return checkTrusted(dir, access)
	} else if err != nil {
		return err
	}
	in.undo = append(in.undo, func() error { return safepath.Remove(dir) })
	return nil
}

// checkSupported rejects a new node on Windows whose invitation asks for an outbox or inbox that it cannot open.
func (c *Change) checkSupported(*installer) error {
	for _, u := range c.Next.Unmet {
		if isNew := c.firstDataDir != nil; isNew && u.Failed() && service.IsBuiltIn {
			return config.Problems{u.Problem}
		}
	}
	return nil
}
