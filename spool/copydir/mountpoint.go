package copydir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	mountName     = "mount"
	originName    = "origin"
	submountsName = "mounts"
	// SubmountsPath is the path in an outbox of the file that lists the expected mounts below the copied directory.
	SubmountsPath = stateName + "/" + submountsName
)

// reasonUnmounted is the reason of a file underneath a missing mount. Status.Unmounted reports the problem.
var reasonUnmounted = intake.Reason{Kind: intake.Intended, Code: "unmounted", Text: "is in a directory whose file system is not mounted"}

// submounts has the sorted mount points below the copied directory.
type submounts struct{ present, missing []string }

func (s submounts) equals(other submounts) bool {
	return slices.Equal(s.present, other.present) && slices.Equal(s.missing, other.missing)
}

// isUnmounted reports whether a file belongs to a missing mount.
func (s submounts) isUnmounted(name string) bool {
	return slices.ContainsFunc(s.missing, func(point string) bool { return strings.HasPrefix(name+"/", point+"/") })
}

// mountGuard remembers where the copied directory and its subdirectories were mounted, and recognizes a missing mount.
// It reads the mount table, which cannot hang.
type mountGuard struct {
	cfg   *Config
	state disk.Dir // has its files
}

// checkMount records the directory's mount point, and fails if the path now leads underneath that mount. Files there are
// not the producer's, and could replace newer versions.
func (g mountGuard) checkMount() error {
	stored, err := g.load(mountName)
	if err != nil {
		return err
	}
	was := cmp.Or(stored...)
	now := g.cfg.MountPoint(g.cfg.Dir)
	if now == "" || now == was {
		return nil
	}
	if below, err := filepath.Rel(now, was); err == nil && filepath.IsLocal(below) {
		return &spool.RemedyError{
			Err:    fmt.Errorf("no file system is mounted at %s", was),
			Remedy: message.Format("mount it, and copying continues; if the files have moved to the present disk, delete %s", filepath.Join(g.state.Path(), mountName)),
		}
	}
	return g.save(mountName, now)
}

// checkOrigin records where a directory with files is stored. An empty directory in the same place was emptied by its
// owner. Elsewhere it may be a bare mount point that checkMount cannot recognize, as in a container. The first pass
// has no earlier place to compare with.
func (g mountGuard) checkOrigin(pass passResult) (isAtOrigin bool, _ error) {
	stored, err := g.load(originName)
	if err != nil {
		return false, err
	}
	now := g.cfg.Origin(g.cfg.Dir)
	if slices.Contains(stored, now) {
		return true, nil
	}
	if mayBeBare := pass.entries == 0 && len(stored) > 0; mayBeBare {
		return false, nil
	}
	return true, g.save(originName, now)
}

// hasNewPath reports whether the last complete pass has listed another path.
func (g mountGuard) hasNewPath() (bool, error) {
	dir, _, err := g.read(originName)
	return dir != "" && dir != g.cfg.Dir, err
}

// checkSubmounts records the mounts below the directory, and finds the recorded mounts that are missing.
func (g mountGuard) checkSubmounts(top disk.Dir) (s submounts, _ error) {
	if !g.cfg.Intake.Subdirectories {
		return s, nil
	}
	stored, err := g.load(submountsName)
	if err != nil {
		return s, err
	}
	mounted := g.cfg.MountsBelow(g.cfg.Dir)
	expected := slices.DeleteFunc(slices.Concat(stored, mounted), func(point string) bool {
		return g.cfg.Intake.Hides(point) || g.cfg.Intake.Excludes(point, true)
	})
	slices.Sort(expected)
	expected = slices.Compact(expected)
	for _, point := range expected {
		isMounted := slices.Contains(mounted, point)
		if !isMounted {
			isMounted = g.automount(top, point)
		}
		if isMounted {
			s.present = append(s.present, point)
		} else {
			s.missing = append(s.missing, point)
		}
	}
	if slices.Equal(stored, expected) {
		return s, nil
	}
	return s, g.save(submountsName, expected...)
}

// automount opens a mount point, and reports whether that has restored a mount that had expired.
func (g mountGuard) automount(top disk.Dir, point string) bool {
	dir, err := disk.NewTree(top).OpenDir(point)
	if err != nil {
		return false
	}
	defer func() { _ = dir.Close() }() // it was not read
	return slices.Contains(g.cfg.MountsBelow(g.cfg.Dir), point)
}

// load returns the mount points in a file, or none if they belong to another copied directory.
func (g mountGuard) load(file string) ([]string, error) {
	dir, points, err := g.read(file)
	if dir != g.cfg.Dir {
		return nil, err
	}
	return points, nil
}

// read returns the copied directory and the mount points in a file. A missing file has neither.
func (g mountGuard) read(file string) (dir string, points []string, _ error) {
	stored, err := disk.ReadSmall(g.state, file, 1<<20)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", nil, err
	}
	fields := strings.Split(string(stored), "\x00")
	return fields[0], fields[1:], nil
}

func (g mountGuard) save(file string, points ...string) error {
	text := strings.Join(append([]string{g.cfg.Dir}, points...), "\x00")
	return disk.ReplaceFile(g.state, file, []byte(text), 0o640)
}
