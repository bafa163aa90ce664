package work

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// diskImage is the state of a directory at one moment. A node in the test's process cannot be killed. The simulation
// takes an image, closes the node, and restores the image. Files keep their inodes, by which the spools recognize them.
type diskImage struct {
	root    string
	links   string // a directory with a hard link to each file
	paths   []string
	entries map[string]imageEntry
}

type imageEntry struct {
	info       fs.FileInfo
	link       string // empty for a directory
	content    []byte
	attributes map[string][]byte
}

// takeImage needs a directory that nothing changes meanwhile.
func takeImage(root string) (*diskImage, error) {
	image := &diskImage{root: root, links: root + ".links", entries: map[string]imageEntry{}}
	if err := os.Mkdir(image.links, 0o700); err != nil {
		return nil, err
	}
	return image, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		e := imageEntry{info: info, attributes: readAttributes(path)}
		if !info.IsDir() {
			e.link = filepath.Join(image.links, fmt.Sprint(len(image.paths)))
			err = os.Link(path, e.link)
		}
		if err == nil && info.Mode().IsRegular() {
			e.content, err = os.ReadFile(path)
		}
		image.paths = append(image.paths, path)
		image.entries[path] = e
		return err
	})
}

// restore undoes all later changes.
func (image *diskImage) restore() error {
	err := filepath.Walk(image.root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		e, isKnown := image.entries[path]
		if isKnown && (os.SameFile(e.info, info) || info.IsDir()) {
			return nil
		}
		if err := os.RemoveAll(path); err != nil || !info.IsDir() {
			return err
		}
		return filepath.SkipDir
	})
	for _, path := range image.paths {
		err = errors.Join(err, image.entries[path].restore(path))
	}
	return errors.Join(err, os.RemoveAll(image.links))
}

func (e imageEntry) restore(path string) error {
	if e.info.IsDir() {
		return os.MkdirAll(path, e.info.Mode().Perm())
	}
	if err := os.Link(e.link, path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if !e.info.Mode().IsRegular() {
		return nil
	}
	content, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(content, e.content) {
		err = os.WriteFile(path, e.content, 0)
	}
	for name := range readAttributes(path) {
		err = errors.Join(err, unix.Lremovexattr(path, name))
	}
	for name, value := range e.attributes {
		err = errors.Join(err, unix.Lsetxattr(path, name, value, 0))
	}
	return errors.Join(err, os.Chtimes(path, e.info.ModTime(), e.info.ModTime()))
}

// readAttributes returns the extended attributes that a user may set.
func readAttributes(path string) map[string][]byte {
	found := map[string][]byte{}
	buffer := make([]byte, 4096)
	n, _ := unix.Llistxattr(path, buffer) // an error means none
	for name := range strings.SplitSeq(string(buffer[:max(n, 0)]), "\x00") {
		if n, err := unix.Lgetxattr(path, name, buffer); err == nil && strings.HasPrefix(name, "user.") {
			found[name] = bytes.Clone(buffer[:n])
		}
	}
	return found
}
