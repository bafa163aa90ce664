package wine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// template returns a prefix that is only cloned, and creates it if needed. Wine takes several seconds to fill a
// prefix with 700 MB of libraries, so all runs share the template. It does not change once it has its name.
func template(run string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	installed, err := os.Stat(loader)
	if err != nil {
		return "", err
	}
	// Another Wine would update a clone, and thereby write to the template.
	dir := filepath.Join(cache, "bucket-relay", fmt.Sprint("wine-", installed.ModTime().Unix()))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // releases the lock
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir, err)
	}
	complete := filepath.Join(dir, "template")
	partial := filepath.Join(dir, "partial")
	if _, err := os.Stat(complete); !errors.Is(err, fs.ErrNotExist) {
		return complete, err
	}
	if err := fill(&Prefix{dir: partial, run: run}); err != nil {
		return "", fmt.Errorf("create Wine's prefix: %w", err)
	}
	return complete, os.Rename(partial, complete)
}

// fill lets Wine create a prefix, and removes its links.
func fill(p *Prefix) error {
	if err := errors.Join(remove(p.dir), os.Mkdir(p.dir, 0o755)); err != nil {
		return err
	}
	// Wine 8 claims to be Windows 7, which Go does not support.
	if err := errors.Join(p.Command("winecfg", "-v", "win10").Run(), p.shutDown()); err != nil {
		return err
	}
	return removeLinks(p.dir)
}

// removeLinks removes the drives and all other links. Folders such as Documents lead to the user's home.
func removeLinks(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() != fs.ModeSymlink {
			return err
		}
		return os.Remove(path)
	})
}

// clone creates a prefix from the template. Programs and libraries become links, and other files are copied.
func clone(template, dir string) error {
	err := fs.WalkDir(os.DirFS(template), ".", func(name string, entry fs.DirEntry, err error) error {
		from := filepath.Join(template, name)
		to := filepath.Join(dir, name)
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(to, 0o755)
		case name == "wineserver": // names the socket of the template's server
			return nil
		case isCode[filepath.Ext(name)]:
			return os.Symlink(from, to)
		}
		content, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		return os.WriteFile(to, content, 0o644)
	})
	if err != nil {
		return err
	}
	drives := filepath.Join(dir, "dosdevices")
	return errors.Join(os.Symlink("../drive_c", filepath.Join(drives, "c:")), os.Symlink("/", filepath.Join(drives, "z:")))
}

var isCode = map[string]bool{
	".acm":      true,
	".cpl":      true,
	".dll":      true,
	".drv":      true,
	".exe":      true,
	".msstyles": true,
	".nls":      true,
	".ocx":      true,
	".sys":      true,
}
