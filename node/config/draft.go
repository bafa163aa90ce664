package config

import (
	"io/fs"
	"os"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Draft is the content that a command is about to write to a configuration file.
type Draft struct {
	Text    string
	NewDirs []string // the command will create these directories, so they may be missing
	// NewFiles has the secrets and certificates that the command will write, by path.
	NewFiles map[string]NewFile
	// Tolerates reports whether a directory may have a fault, as in [LoadForStart]. It must not be nil.
	Tolerates func(dir string) bool
}

// NewFile is a file that does not exist yet.
type NewFile struct {
	Content []byte
	Mode    fs.FileMode
	IsRoots bool // root owns it
}

// Load is the function [Load] for a file that would have the draft's content.
func (d Draft) Load(path string, env func(string) string, flags Overrides) (Config, error) {
	return loadFrom(origin{system: message.ThisSystem, draft: &d}, path, env, flags, func(_ Config, faulty []string) bool {
		return !slices.ContainsFunc(faulty, func(dir string) bool { return !d.Tolerates(dir) })
	})
}

// ReadFile returns the content of a new file, or else of the file on disk. d may be nil.
func (d *Draft) ReadFile(path string) ([]byte, error) {
	if file, isNew := d.newFile(path); isNew {
		return file.Content, nil
	}
	return os.ReadFile(path)
}

// isExposed reports whether other users can read a new or existing file. d may be nil.
func (d *Draft) isExposed(path string) bool {
	if file, isNew := d.newFile(path); isNew {
		return !isPrivate(path, file.Mode, file.IsRoots)
	}
	info, err := os.Stat(path)
	return err == nil && !hasPrivateMode(path, info)
}

func (d *Draft) newFile(path string) (file NewFile, isNew bool) {
	if d != nil {
		file, isNew = d.NewFiles[path]
	}
	return file, isNew
}

// creates reports whether a directory is new. d may be nil.
func (d *Draft) creates(path string) bool { return d != nil && slices.Contains(d.NewDirs, path) }
