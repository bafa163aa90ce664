package service

import (
	"context"
	"errors"
	"io/fs"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// systemd fails or hangs on a path of the sandbox that it cannot look up. While such a path exists, a copy of the
// drop-in without that path takes the drop-in's place.

const (
	// overrideDir takes precedence over UnitDir, and is empty after a boot. See systemd.unit(5).
	overrideDir = "/run/systemd/system.control"
	// prepareUnit calls [Manager.OmitUnreachable] before each start.
	prepareUnit = "bucket-relay-prepare.service"
	// packagedDir is the directory that the packaged units make writable with ReadWritePaths.
	packagedDir = "/srv"
)

func dropInsIn(dir string) []string { return DropIns(dir + strings.TrimPrefix(DropInFile, UnitDir)) }

func (s systemd) OmitUnreachable(ctx context.Context) (map[string]error, error) {
	unreachable, hasChanged, err := s.override(mount.Probe)
	if hasChanged {
		err = errors.Join(err, systemctl(ctx, "daemon-reload"))
	}
	return unreachable, errors.Join(err, s.recordSources(unreachable))
}

// override writes the copies of the drop-ins that are needed, and removes the others.
func (s systemd) override(probe func([]string) map[string]error) (unreachable map[string]error, hasChanged bool, err error) {
	var texts []string
	names := s.dropInNames()
	for _, name := range names {
		text, err := safepath.ReadFile(s.unitDir + name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, false, err
		}
		texts = append(texts, string(text))
	}
	unreachable = probe(optionalPaths(strings.Join(texts, "\n")))
	for i, name := range names {
		path := s.overrideDir + name
		old, _ := safepath.ReadFile(path) // it is usually missing
		switch text := withoutPaths(name, texts[i], unreachable); text {
		case string(old):
			continue
		case "":
			err = errors.Join(err, safepath.Remove(path))
		default:
			err = errors.Join(err, safepath.MkdirAll(filepath.Dir(path), 0o755), safepath.ReplaceFile(path, []byte(text), 0o644, -1, -1))
		}
		hasChanged = true
	}
	return unreachable, hasChanged, err
}

// dropInNames returns the drop-ins of the node, the templates and the instances, without their unit directory. It
// includes a removed instance that still has a copy.
func (s systemd) dropInNames() []string {
	names := dropInsIn("")
	names = append(names, templateDropIn(names[0], Worker)) // it exists only as a copy, which omits packagedDir
	for _, dir := range []string{s.unitDir, s.overrideDir} {
		paths, _ := filepath.Glob(filepath.Join(dir, Instance{"*", "*"}.fullName()+".d", instanceDropIn)) // the pattern is valid
		for _, path := range paths {
			names = append(names, strings.TrimPrefix(path, dir))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// removeOverrides keeps outdated copies from hiding changed drop-ins.
func (s systemd) removeOverrides() {
	for _, path := range dropInsIn(s.overrideDir) {
		_ = safepath.Remove(path) // it is usually missing, and the next start replaces it
	}
}

// optionalPaths returns the paths of the sandbox without which a service can start. The data directory is not
// optional: without it, a node whose data directory is below /tmp would create a new one in its private /tmp.
func optionalPaths(dropIn string) []string {
	paths := []string{packagedDir}
	dataDir := ""
	for line := range strings.Lines(dropIn) {
		if path := openedBy(line); path != "" && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
		for _, word := range words(strings.TrimPrefix(line, "Environment=")) {
			if dir, ok := strings.CutPrefix(word, "BUCKET_RELAY_DATA_DIR="); ok {
				dataDir = dir
			}
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return parentOf(dataDir, []string{path}) != "" })
}

// openedBy returns the path that a line of [Settings.DropIn] makes accessible in the sandbox, or "".
func openedBy(line string) string {
	name, value, _ := strings.Cut(line, "=")
	opensPaths := slices.Contains([]string{"ReadWritePaths", "ReadOnlyPaths", "BindPaths", "BindReadOnlyPaths"}, name)
	if paths := withPaths(nil, value); len(paths) == 1 && opensPaths {
		return paths[0]
	}
	return ""
}

// withoutPaths returns a drop-in that omits the unreachable paths and passes their causes to the service. It returns
// "" if there are none.
func withoutPaths(name, dropIn string, unreachable map[string]error) string {
	if len(unreachable) == 0 {
		return ""
	}
	causes := url.Values{}
	for path, err := range unreachable {
		reason, remedy := message.Explain(err)
		causes.Set(path, reason.String())
		if len(remedy) > 0 {
			causes.Add(path, remedy.String())
		}
	}
	head := "# Written by " + prepareUnit + ", without the directories that were unreachable.\n[Service]\n" +
		"Environment=" + unitWord(mount.UnreachableVariable+"="+causes.Encode()) + "\n"
	// packagedDir is set in the unit itself, so only an empty assignment, which resets the list, can remove it. The
	// drop-in of an instance is read later, and a reset there would also remove the paths of the template's drop-in.
	if isFirst := filepath.Base(name) != instanceDropIn; isFirst && unreachable[packagedDir] != nil {
		head += "ReadWritePaths=\n"
	}
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(dropIn)), func(line string) bool { return unreachable[openedBy(line)] != nil })
	return head + strings.Join(lines, "")
}
