package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// ResolveDir returns the absolute path of a directory without symbolic links. The directory need not exist.
// The sandbox of the systemd unit opens only the real path, and may hide a link to it.
func ResolveDir(path string) (string, error) {
	if !utf8.ValidString(path) || strings.ContainsFunc(path, unicode.IsControl) {
		return "", fmt.Errorf("the path %q contains a control character or invalid UTF-8", path)
	}
	if message.ThisSystem.IsWindows() && strings.Contains(path, `"`) {
		return "", fmt.Errorf(`the path %s contains a quotation mark; remove the backslash before the closing quotation mark`, path)
	}
	if volume := filepath.VolumeName(path); volume != "" && !filepath.IsAbs(path) { // it depends on the drive's working directory
		return "", fmt.Errorf(`%s lacks the backslash after the drive; use %s\%s`, path, volume, path[len(volume):])
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	resolved, err := safepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) && !exists(path) && path != filepath.Dir(path) {
		parent, err := ResolveDir(filepath.Dir(path))
		return filepath.Join(parent, filepath.Base(path)), err
	} else if errors.Is(err, syscall.ENOTDIR) { // the error has no path
		return "", fmt.Errorf("%s is not a directory", nearestExisting(path))
	} else if err != nil {
		return "", err
	}
	if info, err := os.Stat(resolved); err == nil && !info.IsDir() {
		return "", fmt.Errorf("%s is not a directory", path)
	}
	return resolved, nil
}

// CheckShareable rejects a directory in which no second user may replace files: the root, the
// temporary directory or a home directory. sshd also refuses logins if others can write to a home directory.
func CheckShareable(dir string) error {
	system := []string{filepath.Dir(dir), "/etc", "/usr", "/var", "/home", "/root", "/tmp", "/var/tmp"}
	if message.ThisSystem.IsWindows() {
		system = append(system, os.Getenv("ProgramData"), os.Getenv("ProgramFiles"), filepath.Dir(os.Getenv("PUBLIC")))
	}
	if slices.ContainsFunc(system, func(path string) bool { return config.SamePath(path, dir) }) || isHome(dir) || isCallersHome(dir) {
		return fmt.Errorf("%s is a home or system directory, in which the node could replace any file; name a directory inside it, such as %s", dir, filepath.Join(dir, "relay"))
	}
	return nil
}

// isCallersHome reports whether ~ stands for a resolved directory. $HOME can differ from the user database, which
// isHome consults.
func isCallersHome(dir string) bool {
	home, err := expandAndResolve("~")
	return err == nil && home == dir
}

// Content describes what an outbox would find in a directory.
type Content struct {
	Files       int // that it would send
	SkippedDirs int // subdirectories that it would not enter
}

// Survey counts the content of a directory. A missing directory is empty. The function "isFinal"
// reports whether an outbox sends a file of that name.
func Survey(dir string, subdirectories bool, isFinal func(name string) bool) (Content, error) {
	return survey(dir, subdirectories, func(name string, isDir bool) bool { return !isDir && !isFinal(filepath.Base(name)) })
}

// SurveyOutbox is like Survey, and counts only the files that an outbox sends.
func SurveyOutbox(dir string, selection outbox.Selection) (Content, error) {
	return survey(dir, selection.Subdirectories, func(name string, isDir bool) bool {
		if isDir {
			return selection.Excludes(filepath.ToSlash(name), true)
		}
		return !selection.Sends(filepath.ToSlash(name))
	})
}

func survey(dir string, subdirectories bool, omits func(name string, isDir bool) bool) (c Content, err error) {
	err = walkVisible(dir, subdirectories, func(name string, isDir bool) error {
		switch isOmitted := omits(name, isDir); {
		case isOmitted && isDir:
			return fs.SkipDir
		case isDir && !subdirectories:
			c.SkippedDirs++
		case !isDir && !isOmitted:
			c.Files++
		}
		return nil
	})
	return c, err
}

// isBelow reports whether a path is one of the parents or inside one.
func isBelow(path string, parents ...string) bool {
	return slices.ContainsFunc(parents, func(parent string) bool {
		rel, err := filepath.Rel(parent, path)
		return err == nil && filepath.IsLocal(rel)
	})
}
