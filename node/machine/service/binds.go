package service

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// recordSources writes where the bind mounts of the services may lead. It does not look up the unreachable paths again.
func (s systemd) recordSources(unreachable map[string]error) error {
	binds := slices.DeleteFunc(s.binds(), func(b mount.Bind) bool { return unreachable[b.Source] != nil })
	if text := mount.ResolveSources(binds).Encode(); text != "" {
		return safepath.ReplaceFile(s.sourcesFile, []byte(text), 0o644, -1, -1)
	}
	if err := safepath.Remove(s.sourcesFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// binds returns the bind mounts in the operator's units and drop-ins for the node, each and fetch.
func (s systemd) binds() (binds []mount.Bind) {
	units, _ := filepath.Glob(filepath.Join(s.unitDir, Name+"*.service")) // the patterns are valid
	dropIns, _ := filepath.Glob(filepath.Join(s.unitDir, Name+"*.service.d", "*.conf"))
	for _, file := range slices.Concat(units, dropIns) {
		text, _ := os.ReadFile(file) // a service reports a mount that is missing here
		var u Unit
		u.Apply(file, string(text))
		for _, value := range slices.Concat(u.bound, u.boundReadOnly) {
			binds = append(binds, parseBind(value))
		}
	}
	return binds
}

// parseBind parses SOURCE[:DESTINATION[:OPTIONS]]. See systemd.exec(5).
func parseBind(value string) mount.Bind {
	source, rest, _ := strings.Cut(value, ":")
	point, _, _ := strings.Cut(rest, ":")
	return mount.Bind{Source: filepath.Clean(source), Point: filepath.Clean(cmp.Or(point, source))}
}
