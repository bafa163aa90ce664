package config

import (
	"path/filepath"
	"slices"
)

// Draft is the content that a command is about to write to a configuration file.
type Draft struct {
	Text    string
	NewDirs []string // the command will create these directories, so they may be missing
	// Tolerates reports whether a directory may have a fault, as in [LoadForStart]. It must not be nil.
	Tolerates func(dir string) bool
}

// Load is the function [Load] for a file that would have the draft's content.
func (d Draft) Load(path string, env func(string) string, flags Overrides) (Config, error) {
	return loadFrom(&d, path, env, flags, func(_ Config, faulty []string) bool {
		return !slices.ContainsFunc(faulty, func(dir string) bool { return !d.Tolerates(dir) })
	})
}

// creates reports whether a directory is new. d may be nil.
func (d *Draft) creates(path string) bool { return d != nil && slices.Contains(d.NewDirs, path) }

// ListedUploaders returns the entries of the file's list uploaders, in order.
func (c Config) ListedUploaders() []Uploader {
	return slices.DeleteFunc(slices.Clone(c.Uploaders), func(u Uploader) bool { return u.Managed })
}

// ListedCollectors returns the entries of the file's list collectors, in order. They include the inboxes that
// are closed for lack of a right.
func (c Config) ListedCollectors() []Collector {
	if c.source.listed != nil {
		return slices.Clone(c.source.listed)
	}
	return slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool { return col.Managed })
}

// WritableDirs returns the directories in or below which the node writes, sorted.
func (c Config) WritableDirs() []string {
	dirs := []string{c.DataDir, c.Managed.Archive}
	if base := c.Managed.BaseDir; base != "" {
		dirs = append(dirs, filepath.Join(base, OutDir), filepath.Join(base, InDir))
	}
	for _, u := range c.ListedUploaders() {
		dirs = append(dirs, u.Spool, u.Archive)
	}
	for _, col := range c.ListedCollectors() {
		dirs = append(dirs, col.Spool)
	}
	slices.Sort(dirs)
	return slices.DeleteFunc(slices.Compact(dirs), func(dir string) bool { return dir == "" })
}

// HasFault reports whether the loader has tolerated a fault of a directory.
func (c Config) HasFault(dir string) bool { return slices.Contains(c.source.faulty, dir) }

// HasOpened reports whether the node has ever opened a directory.
func (c Config) HasOpened(dir string) bool { return c.knownDirectories()[dir] }

// Files returns the files that the node reads at its start.
func (c Config) Files() []string { return c.configFiles() }

// HasOption reports whether the collector's settings amount to an inbox option.
func (c Collector) HasOption(name string) bool { return slices.Contains(c.options(), name) }

// AwaitsBaseDir reports whether a site's base directory is missing or may be an empty mount point.
func (c Config) AwaitsBaseDir() bool {
	return !exists(c.Managed.BaseDir) || c.hasLostParent(c.knownDirectories())
}

// InaccessibleDirs returns the configured directories whose permissions keep an account out. It returns nothing
// if the caller cannot test that account.
func (c Config) InaccessibleDirs(account *Account) (dirs []string) {
	ps, view := &Problems{}, c.openView()
	defer view.close()
	if account == nil || account.run(func() { c.checkAccess(ps, view, account.Name, "", "") }) != nil {
		return nil
	}
	for _, p := range *ps {
		if p.Inaccessible != "" {
			dirs = append(dirs, p.Inaccessible)
		}
	}
	return dirs
}
