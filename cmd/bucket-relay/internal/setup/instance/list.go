package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Installed is an instance that has an options file.
type Installed struct {
	service.Instance
	Args []string
}

// Lock excludes other changes of instances until unlock is called. Call it before [List], or two new instances can get
// the same name. It waits for the present holder.
func Lock(ctx context.Context) (unlock func(), _ error) {
	for {
		f, err := datadir.Lock("/run/bucket-relay-instances.lock")
		if err == nil {
			return func() { _ = datadir.Unlock(f) }, nil // the file has no content
		}
		if !errors.Is(err, datadir.ErrLocked) {
			return nil, err
		}
		if !await.Sleep(ctx, pollInterval) {
			return nil, ctx.Err()
		}
	}
}

// List returns the instances of each, fetch or work.
func List(command string) (all []Installed, _ error) {
	entries, err := os.ReadDir(filepath.Join(service.ConfigDir, command))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		i := service.Instance{Command: command, Name: e.Name()}
		options, err := readOptions(i)
		if err != nil {
			return nil, err
		}
		if options != "" {
			all = append(all, Installed{i, setup.ArgumentsInOptions(options)})
		}
	}
	return all, nil
}

// readOptions returns "" if the instance has no options file.
func readOptions(i service.Instance) (string, error) {
	text, err := safepath.ReadFile(filepath.Join(i.Dir(), service.OptionsFile))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return "", nil
	}
	return string(text), err
}

const maxNameBytes = 48

var notInName = regexp.MustCompile(`\W+`)

// FreeName returns an unused name that resembles a hint, and needs no quotes in a unit file or a shell.
func FreeName(hint string, all []Installed) string {
	base := notInName.ReplaceAllString(hint, "-")
	base = cmp.Or(strings.Trim(base[:min(len(base), maxNameBytes)], "-"), "files")
	name := base
	for n := 2; slices.ContainsFunc(all, func(i Installed) bool { return i.Name == name }); n++ {
		name = fmt.Sprint(base, "-", n)
	}
	return name
}
