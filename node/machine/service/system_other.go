//go:build !windows

package service

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// IsBuiltIn reports whether the program installs its own service. Otherwise a package does.
const IsBuiltIn = false

// Words for the messages and next steps of this system.
const (
	Sudo         = "sudo "     // precedes a command that needs privileges
	AsAdmin      = "with sudo" // completes "run the command"
	StartCommand = "sudo systemctl start " + Name
)

// Local returns this machine's Manager. Where systemd does not run, it has no service.
func Local() Manager {
	return systemd{runDir: "/run/systemd/system", unitDir: UnitDir, overrideDir: overrideDir, sourcesFile: mount.SourcesFile}
}

// Paths returns the places that the packaged unit uses.
func Paths() Layout {
	return Layout{ConfigFile: "/etc/bucket-relay/relay.yaml", DataDir: "/var/lib/bucket-relay", BaseDir: "/srv/relay"}
}

// IsAdmin reports whether this process may change the service.
func IsAdmin() bool { return os.Geteuid() == 0 }

// UsersCanRead reports whether a file or directory is open to ordinary users other than its owner and its group.
func UsersCanRead(path string) (bool, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return false, err
	}
	path, err = filepath.EvalSymlinks(path)
	if err != nil {
		return false, err
	}
	for needed := os.FileMode(0o004); ; path, needed = filepath.Dir(path), 0o001 {
		if info, err := os.Stat(path); err != nil || info.Mode()&needed == 0 {
			return false, err
		}
		if path == filepath.Dir(path) {
			return true, nil
		}
	}
}

// The following functions are needed only if IsBuiltIn.

// MakePrivate does nothing, because the mode protects a file.
func MakePrivate(string) error { return nil }

// CreateDir is not supported.
func CreateDir(string, Access) error { return errors.ErrUnsupported }

// CheckDir is not supported.
func CheckDir(string, Access) error { return errors.ErrUnsupported }

// Run is not supported.
func Run(func(context.Context, io.Writer) error) error { return errors.ErrUnsupported }

// Remove is not supported.
func Remove(context.Context) error { return errors.ErrUnsupported }
