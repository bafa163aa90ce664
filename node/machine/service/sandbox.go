package service

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// These settings are records for the next change of the drop-in. systemd ignores them because of their prefix.
const (
	recordPrefix      = "X-"
	mountPointSetting = recordPrefix + "MountPoint" // it may be unmounted then
	closedSetting     = recordPrefix + "ClosedOutbox"
	formerSetting     = recordPrefix + "FormerDirectory"
)

// NeedsRestart reports whether two drop-ins differ in a setting that affects the service.
func NeedsRestart(old, next string) bool {
	effective := func(text string) []string {
		return slices.DeleteFunc(slices.Sorted(strings.Lines(text)), func(line string) bool {
			return line[0] == '#' || line[0] == '[' || strings.HasPrefix(line, recordPrefix)
		})
	}
	return !slices.Equal(effective(old), effective(next))
}

// Opened returns the directories that the drop-in opens, because the packaged unit alone cannot write to them.
//
// systemd looks up each of them before the start. It fails or hangs if one is on a dead disk or share. The drop-in
// therefore opens the parent of such a mount point. The node cannot start without DataDir anyway.
func (s Settings) Opened() (dirs []string) {
	needed := []string{s.DataDir}
	for _, dir := range s.Dirs {
		if point := s.AvoidedMount(dir); point != "" {
			dir = filepath.Dir(point)
		}
		needed = append(needed, dir)
	}
	for _, dir := range needed {
		if dir != "" && !slices.Contains(dirs, dir) && parentOf(dir, []string{packagedDir, "/var/lib/bucket-relay"}) == "" {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// AvoidedMount returns the mount point that the drop-in does not enter to open a directory, or "".
// A private directory has none, because the mount point's parent would reveal a user's other files.
func (s Settings) AvoidedMount(dir string) string {
	if IsPrivate(dir) {
		return ""
	}
	return parentOf(dir, s.MountPoints)
}

// IsPrivate reports whether a path is in a home or temporary directory, which the packaged unit hides.
func IsPrivate(path string) bool { return parentOf(path, slices.Concat(homeDirs, tempDirs)) != "" }

// Validate returns an error if systemd cannot open one of the directories.
func (s Settings) Validate() error {
	for _, dir := range slices.Concat(s.Opened(), s.Copied) {
		if IsPrivate(dir) && hasBothQuotes(dir) {
			return fmt.Errorf("systemd cannot open %s for the service, because the path has both an apostrophe and a quotation mark; rename the directory", dir)
		}
	}
	return nil
}

// sandboxSettings returns the lines that open the directories.
// A path begins with "-", so that a missing directory stops only its own outbox or inbox.
func (s Settings) sandboxSettings() (lines []string) {
	dirs := s.Opened()
	// A closed outbox on an attached disk or share is not bound, so that closing it releases that file system.
	watched := slices.DeleteFunc(slices.Clone(s.Closed), func(dir string) bool {
		return !IsPrivate(dir) || hasBothQuotes(dir) || parentOf(dir, s.MountPoints) != ""
	})
	if slices.Contains(dirs, "/") {
		lines = append(lines, "ProtectSystem=full", "ReadWritePaths=") // the unit's /srv may be the share
	}
	if slices.ContainsFunc(slices.Concat(dirs, watched, s.Copied), func(dir string) bool { return parentOf(dir, homeDirs) != "" }) {
		lines = append(lines, "ProtectHome=tmpfs") // hides the home directories too, but permits BindPaths
	}
	for _, dir := range dirs {
		if IsPrivate(dir) {
			lines = append(lines, bindSettings("BindPaths=", dir)...)
		} else if dir != "/" {
			lines = append(lines, "ReadWritePaths="+unitWord("-"+dir))
		}
	}
	for _, dir := range watched {
		lines = append(lines, bindSettings("BindReadOnlyPaths=", dir)...)
	}
	return slices.Concat(lines, s.copiedSettings(dirs), s.records(dirs))
}

// records returns the lines that systemd ignores.
func (s Settings) records(opened []string) (lines []string) {
	add := func(setting, path string) {
		if line := setting + "=" + unitWord(path); path != "" && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	for _, dir := range s.Dirs {
		if point := s.AvoidedMount(dir); slices.Contains(opened, filepath.Dir(point)) {
			add(mountPointSetting, point)
		}
	}
	for _, dir := range s.Closed {
		add(closedSetting, dir)
		add(mountPointSetting, parentOf(dir, s.MountPoints))
	}
	for _, dir := range s.Former {
		add(formerSetting, dir)
		add(mountPointSetting, parentOf(dir, s.MountPoints))
	}
	return lines
}

// bindSettings returns the lines that open a private directory. Since version 255, systemd removes the quotes from
// BindPaths twice (systemd pull request 40985). A path with a quote therefore gets one line for each behavior.
// The other line names a missing directory, so the drop-in also survives an upgrade of systemd.
func bindSettings(setting, dir string) []string {
	quotedTwice := strings.NewReplacer(`'`, `"'"`, `"`, `'"'`).Replace(dir)
	return slices.Compact([]string{setting + unitWord("-"+dir), setting + unitWord("-"+quotedTwice)})
}

func hasBothQuotes(path string) bool {
	return strings.Contains(path, `'`) && strings.Contains(path, `"`)
}
