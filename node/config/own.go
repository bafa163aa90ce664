package config

import (
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// StateDirs returns the names of the node's own subdirectories of data_dir. Package datadir describes them.
func StateDirs() []string { return []string{"raft", "history", "previous", CopiesDir} }

// OwnPaths lists the files and directories that the node must neither send nor publish into. The service's configuration
// directory counts as a whole, because it also has the credentials of each, fetch and work.
func (c Config) OwnPaths() disk.OwnPaths {
	paths := disk.OwnPaths{Home: disk.OwnDir{Path: c.DataDir, Subdirs: StateDirs()}}
	serviceDir := filepath.Dir(service.Paths().ConfigFile)
	for _, file := range c.Files() {
		file = absolute("", file)
		paths.Files = append(paths.Files, file)
		if SamePath(filepath.Dir(file), serviceDir) {
			paths.Config = disk.OwnDir{Path: serviceDir, Subdirs: append(service.Connectors(), service.Worker)}
		}
	}
	return paths
}

// checkOwnFiles rejects the directories that would endanger the node's files. A copied directory only leaves them out.
func (c Config) checkOwnFiles(ps *Problems, dirs []Directory) {
	c.checkExcludeFilePlaces(ps, dirs)
	for _, file := range c.Files() {
		holders := holdersOf(absolute("", file))
		for _, u := range dirs {
			problem, remedy := c.endangers(u, file, holders)
			if problem == "" {
				continue
			}
			ps.add(u.At, remedy, "%s is in %s", file, problem)
			if !u.asWritten().contains(lexical(filepath.Dir(absolute("", file)))) { // a link or a mount is the cause
				ps.markFaults(len(*ps)-1, u.Path)
			}
		}
	}
}

// endangers describes a directory that would endanger one of the node's files. It returns "" for any other directory.
func (c Config) endangers(u Directory, file string, holders []Directory) (problem, remedy string) {
	if u.Role == roleOutbox && (file == c.File || file == c.Network.Static) {
		if u.contains(locate(Resolve(filepath.Dir(absolute("", file))))) {
			return "the outbox and would be sent like any other file", "move the file out of the outbox"
		}
	}
	isTreeInbox := slices.ContainsFunc(c.Collectors, func(col Collector) bool { return col.Tree && col.Spool == u.Path })
	switch {
	case isTreeInbox && slices.ContainsFunc(holders, u.contains):
		return "an inbox with tree, so a sender could replace it", "move the file out of that directory"
	case u.keep != 0 && u.contains(holders[0]): // keep deletes no link
		return "the archive, and keep would delete it", "use a dedicated directory for the archive"
	}
	return "", ""
}

// holdersOf returns the directory of a file, followed by the directory of each symbolic link on the way to the file.
func holdersOf(file string) (holders []Directory) {
	for _, entry := range append([]string{Resolve(file)}, safepath.Links(file)...) {
		holders = append(holders, locate(filepath.Dir(entry)))
	}
	return holders
}
