package instance

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// FillHome links the operator's files in an instance's directory, such as .aws or .netrc, into the instance's home
// directory. The service calls it at its start. It does nothing unless this process has that home directory.
func FillHome() error {
	template, name, _ := strings.Cut(os.Getenv(service.UnitVariable), "@")
	i := service.Instance{Command: strings.TrimPrefix(template, "bucket-relay-"), Name: name}
	if name == "" || os.Getenv("HOME") != i.Home() {
		return nil
	}
	return linkEntries(i.Dir(), i.Home())
}

// linkEntries syncs nothing, because each start renews the links.
func linkEntries(dir, home string) error {
	root, err := safepath.OpenRoot(home)
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	err = errors.Join(err, removeLinks(dir, home))
	for _, e := range entries {
		if e.Name() == trialDir || e.Name() == service.OptionsFile || e.Name() == service.EnvironmentFile {
			continue
		}
		target := filepath.Join(dir, e.Name())
		link := filepath.Join(home, e.Name())
		failure := root.Symlink(target, e.Name())
		if errors.Is(failure, fs.ErrExist) {
			failure = fmt.Errorf("the command uses %s and not %s; remove one of them, and restart the service", link, target)
		}
		err = errors.Join(err, failure)
	}
	return errors.Join(err, root.Close())
}

// removeLinks undoes linkEntries. The home directory may be missing.
func removeLinks(dir, home string) error {
	entries, err := os.ReadDir(home)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		link := filepath.Join(home, e.Name())
		target, _ := os.Readlink(link) // most entries are not links
		if target == filepath.Join(dir, e.Name()) {
			err = errors.Join(err, safepath.Remove(link))
		}
	}
	return err
}
