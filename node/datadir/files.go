package datadir

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// The files and subdirectories of a data directory. Package config names the file with a renewed token, and package
// notify its own file. Add a new name here, and to the list in deploy/manual/on-disk.md.
const (
	IdentityFile = "node.json"   // the node's Identity
	LockFile     = "lock"        // prevents a second node from using the directory
	TokenFile    = "token"       // token for local commands; exists while the node has a network key
	ClientFile   = "client.json" // private key and certificate of a client node; secret
	RaftDir      = "raft"        // a member's raft log and snapshots
	HistoryDir   = "history"     // recent file events; see package history
	TableFile    = "table.json"  // the last known table, used when the node starts alone
	SitesFile    = "sites.json"  // a member's list of client nodes; see package fleet
	// AddressesFile is a member's copy of all members' site_addresses; see package fleet.
	AddressesFile = "addresses.json"
	// ServersFile has the addresses of members that a site has learned; see package site.
	ServersFile = "servers.json"
	// CollectorsFile is the Index of the ids and ports that the network assigned to collectors:
	//
	//	{"version":1,"collectors":{"/srv/in":{"id":"c-1f0a…","port":10100}}}
	CollectorsFile = "collectors.json"
	// LedgersFile is the Index that maps each inbox's ledger id to its collector:
	//
	//	{"version":1,"ledgers":{"7c9e6679-…":"c-1f0a…"}}
	LedgersFile = "ledgers.json"
	// InboxesFile is the Index that maps each collector to the path at which its inbox was last open:
	//
	//	{"version":1,"inboxes":{"c-1f0a…":"/srv/in"}}
	InboxesFile = "inboxes.json"
	// DirectoriesFile is the Index of the outboxes, inboxes and archives that the node has opened.
	// Package config reads it too.
	//
	//	{"version":1,"directories":{"/srv/disk/in":{"mount":"/srv/disk","id":"7c9e6679-…"}}}
	DirectoriesFile = "directories.json"
	// FormersFile is the Index of former outboxes: directories that were moved away from an
	// outbox's path and still hold files.
	//
	//	{"version":1,"outboxes":{"/srv/out.1":{"spool":"/srv/out","id":"2f1f3769-…"}}}
	FormersFile = "former-outboxes.json"
	// FormerCollectorsFile is the Index of the collectors that have left the table:
	//
	//	{"version":1,"collectors":{"c-1f0a…":{"cluster":"prices","node_name":"shop-2","token":"…","left_ms":1798371000000}}}
	FormerCollectorsFile = "former-collectors.json"
	// ListedCollectorsFile is the Index of the collectors in the table, with the time since which each has been active:
	//
	//	{"version":1,"collectors":{"c-1f0a…":{"cluster":"prices","node":"83a64e97-…","active_ms":1798371000000}}}
	ListedCollectorsFile = "listed-collectors.json"
	// NodeNamesFile is the Index of the nodes that this node has known. An entry may also be a bare name.
	//
	//	{"version":1,"nodes":{"83a64e97-…":{"name":"hub","seen_ms":1798371000000}}}
	NodeNamesFile = "node-names.json"
	// PausesFile is the Index of pauses set by operators, by kind and name:
	//
	//	{"version":1,"pauses":{"outbox gateway":{"kind":"outbox","name":"gateway","by":"ops","since":"…"}}}
	PausesFile = "pauses.json"
)

// SaveFile atomically creates or replaces the file at path with the output of write. It writes a
// partial file in the same directory, syncs it, renames it and syncs the directory. Readers see
// either the old or the new content, even after a crash.
//
// If write fails, SaveFile keeps the old content, removes the partial file and returns the error.
// It replaces only regular files, never a device or pipe.
func SaveFile(path string, write func(io.Writer) error) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s exists and is not a regular file", path)
	}
	return replace(osDisk{}, path, path+"."+NewID()+".partial", 0o640, write) // a unique name cannot clobber another file
}

func replace(d Disk, path, partial string, mode os.FileMode, write func(io.Writer) error) (err error) {
	f, err := d.Create(partial, mode)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = d.Remove(partial) // the first error takes precedence
		}
	}()
	if err := cmp.Or(write(f), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := d.Rename(partial, path); err != nil {
		return err
	}
	return d.SyncDir(filepath.Dir(path))
}

// Rename renames a file within its directory, and syncs the directory. It replaces a file that has
// the new name.
func Rename(path, newPath string) error {
	if err := safepath.Rename(path, newPath); err != nil {
		return err
	}
	return syncDir(filepath.Dir(newPath))
}

// sector is the number of bytes that a disk writes atomically.
const sector = 512

// WriteFile atomically replaces a file in the data directory with data, as SaveFile does.
//
// If the disk is full, WriteFile overwrites the file in place, provided that data is no longer than
// the old file, and the old file fits in one sector. This needs no free space on most file systems.
// The rest of the old file is filled with newlines, so readers must ignore trailing white space.
func WriteFile(path string, data []byte) error { return writeFile(osDisk{}, path, 0o640, data) }

func writeFile(d Disk, path string, mode os.FileMode, data []byte) error {
	err := replace(d, path, path+".tmp", mode, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if !IsFull(err) {
		return err
	}
	info, statErr := os.Stat(path)
	data = bytes.TrimRight(data, "\n")
	if statErr != nil || info.Size() < int64(len(data)) || info.Size() > sector {
		return err
	}
	f, openErr := safepath.OpenFile(path, os.O_WRONLY, 0)
	if openErr != nil {
		return err
	}
	_, writeErr := f.Write(append(data, strings.Repeat("\n", int(info.Size())-len(data))...))
	return errors.Join(writeErr, f.Sync(), f.Close())
}

// IsFull reports whether err comes from a full disk or an exhausted quota.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// WriteSecret replaces a file that only the node's user may read.
func WriteSecret(path, text string) error {
	return replace(osDisk{}, path, path+".tmp", 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, text+"\n")
		return err
	})
}

// WriteJSON encodes v as JSON and writes it with WriteFile.
func WriteJSON(path string, v any) error {
	raw, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(path, append(raw, '\n'))
}

// osDisk is the operating system's Disk.
type osDisk struct{}

func (osDisk) Create(path string, mode os.FileMode) (PartialFile, error) {
	return safepath.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
}

func (osDisk) Rename(path, newPath string) error { return safepath.Rename(path, newPath) }
func (osDisk) Remove(path string) error          { return safepath.Remove(path) }
func (osDisk) SyncDir(path string) error         { return syncDir(path) }
