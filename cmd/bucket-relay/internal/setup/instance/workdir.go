package instance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// OpenOrCreate is like [Plan.Open], but first creates a missing directory for the service's user.
func (p *Plan) OpenOrCreate(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if !exists(dir) && !secretPath.MatchString(dir) {
		if err := createFor(p.definition.User, dir); err != nil {
			return "", err
		}
	}
	return p.Open(dir)
}

// CreateWorkDirs creates the missing --dir of each service of work, because a boot empties /dev/shm, /run and the local
// disks of cloud machines. It runs as root before each start: a sandbox opens only the directories that exist. It skips the
// unreachable paths, and the mount points of absent disks.
func CreateWorkDirs(ctx context.Context) error {
	all, err := List(service.Worker)
	for _, i := range all {
		dir := workDirOf(i.Args)
		isOwn := filepath.IsAbs(dir) && dir != i.Home() // systemd creates the home directory
		if !isOwn || len(mount.Probe([]string{dir})) > 0 {
			continue
		}
		if failure := createWorkDir(ctx, i.Instance, dir); failure != nil {
			err = errors.Join(err, fmt.Errorf("create the --dir of %s: %w", i.Unit(), failure))
		}
	}
	return err
}

func createWorkDir(ctx context.Context, i service.Instance, dir string) error {
	if _, err := safepath.Stat(dir); !errors.Is(err, fs.ErrNotExist) || i.AwaitsMount(dir) {
		return nil // the service reports any other problem
	}
	user, err := i.User(ctx)
	if err != nil {
		return err
	}
	return createFor(user, dir)
}

// workDirOf returns the value of --dir in the arguments of work, or "".
func workDirOf(args []string) string {
	for i, arg := range args {
		if dir, ok := strings.CutPrefix(arg, "--dir="); ok {
			return dir
		}
		if arg == "--" || i == len(args)-1 {
			break
		}
		if arg == "--dir" {
			return args[i+1]
		}
	}
	return ""
}

func createFor(user *userdb.User, dir string) error {
	if err := safepath.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	uid, gid := user.IDs()
	return safepath.CreateDir(dir, 0o700, uid, gid)
}
