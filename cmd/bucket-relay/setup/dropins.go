package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// sidecars are the commands that have a systemd template.
var sidecars = []string{"each", "fetch"}

// sidecarDirs returns the directories that hold the options and credentials of the templates' instances.
func sidecarDirs(configFile string) (dirs []string) {
	for _, name := range sidecars {
		dirs = append(dirs, filepath.Join(filepath.Dir(configFile), name))
	}
	return dirs
}

func hasSidecars(configFile string) bool {
	return slices.ContainsFunc(sidecarDirs(configFile), func(dir string) bool {
		instances, _ := os.ReadDir(dir) // only the package creates it
		return len(instances) > 0
	})
}

// withDirsOf returns a plan whose drop-ins also open the directories that were added to its configuration later.
func (p Plan) withDirsOf(c config.Config) Plan {
	p.configured = slices.DeleteFunc(c.WritableDirs(), func(dir string) bool { return dir == c.DataDir })
	for _, dir := range p.configured {
		if target, err := LocalDir(dir); err == nil && target != dir && !c.HasFault(dir) { // an entry with a symbolic link
			p.configured = append(p.configured, target)
		}
	}
	return p
}

// changedDropIns returns the drop-ins of the node and the templates whose settings differ from the plan's.
// A file without text must be removed.
func (p Plan) changedDropIns() (changed []file, _ error) {
	if p.DropIn == "" {
		return nil, nil
	}
	if p.Owner != nil && p.Owner.isUnlisted {
		return nil, fmt.Errorf("systemd cannot run the service as the user id %d, which has no account; "+
			"check the name service, choose another --user, or run: sudo useradd --no-create-home --uid %[1]d relay-%[1]d", p.Owner.UID)
	}
	paths := []string{p.DropIn}
	for _, name := range sidecars {
		paths = append(paths, filepath.Join(p.DropIn, "..", "..", "bucket-relay-"+name+"@.service.d", filepath.Base(p.DropIn)))
	}
	for _, path := range paths {
		old, err := readRegular(path)
		if err != nil {
			return nil, err
		}
		text := p.dropIn()
		if path != p.DropIn {
			text = p.sidecarDropIn(old)
		}
		if !slices.Equal(settingsOf(old), settingsOf(text)) {
			changed = append(changed, file{path: path, text: text})
		}
	}
	return changed, nil
}

// sidecarDropIn returns the settings that give a template the node's user and directories, except the data
// directory. Instances that already run as the packaged user keep it, because it owns their credentials.
func (p Plan) sidecarDropIn(old string) string {
	if hasSidecars(p.ConfigFile) && !p.changesUser && !strings.Contains(old, "\nUser=") {
		p.Owner = nil
	}
	p.DataDir, p.HTTP, p.IsUserChosen = "", "", false
	return p.dropIn()
}

// settingsOf returns the lines of a drop-in without comments, sorted.
func settingsOf(text string) []string {
	return slices.DeleteFunc(slices.Sorted(strings.Lines(text)), func(line string) bool { return line[0] == '#' })
}

// writeDropIns replaces the drop-ins, and removes those that the plan does not need.
func (in *installer) writeDropIns(p Plan) error {
	files, err := p.changedDropIns()
	if err != nil {
		return err
	}
	for _, f := range files {
		old, err := readRegular(f.path)
		if err == nil {
			_, err = in.makeDir(filepath.Dir(f.path), 0o755, nil)
		}
		if err == nil {
			err = putDropIn(f.path, f.text)
		}
		if err != nil {
			return err
		}
		in.undo = append(in.undo, func() error { return putDropIn(f.path, old) })
		if f.text != "" {
			in.result.Written = append(in.result.Written, f.path)
		}
	}
	return nil
}

func putDropIn(path, text string) error {
	if text == "" {
		return safepath.Remove(path)
	}
	return safepath.ReplaceFile(path, []byte(text), 0o644, -1, -1) // systemd warns about a unit that is not public
}
