package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// The files and subdirectories of a data directory. Package config names the file with a renewed token, and package
// notify its own file. Add a new name here. A secret or a subdirectory also belongs in
// deploy/manual/reference/on-disk.md.
const (
	IdentityFile = "node.json"   // the node's Identity
	LockFile     = "lock"        // prevents a second node from using the directory
	TokenFile    = "token"       // token for local commands; exists while the node has a network key
	ClientFile   = "client.json" // private key and certificate of a client node; secret
	RaftDir      = "raft"        // a member's raft log and snapshots
	HistoryDir   = "history"     // recent file events; see package history
	TableFile    = "table.json"  // the last known table, used when the node starts alone
	SitesFile    = "sites.json"  // a member's list of client nodes; see package fleet
	CopiesDir    = "copies"      // the default outboxes of copied directories; package config repeats the name
	ArchivesDir  = "archives"    // the default archives of outboxes; package config repeats the name
	// LocalTokenFile has the secret with which local commands use a node without the network key. Each start replaces it.
	LocalTokenFile = "local.token"
	// PermitFile lets a member form a new network. It is empty. init creates it, and the member removes it once it has a network.
	PermitFile = "may-bootstrap"
	// ResetFile has a [Reset]. init and join create it, and the next start removes it.
	ResetFile = "reset.json"
	// PreviousDir has a directory for each node that a Reset has replaced.
	PreviousDir = "previous"
	// InheritedFile is the Index of the ids of outboxes and ledgers that belong to such nodes:
	//
	//	{"version":1,"ids":{"7c9e6679-…":true}}
	InheritedFile = "inherited.json"
	// AddressesFile is a member's copy of all members' site_addresses; see package fleet.
	AddressesFile = "addresses.json"
	// AbsentFile is the Index of the members that this member misses:
	//
	//	{"version":1,"members":{"83a64e97-…":{"since_ms":1798371000000}}}
	AbsentFile = "absent.json"
	// BackupFile describes a member's latest backup; see package backupcheck.
	BackupFile = "backup.json"
	// RestoreFile records the return of the sites to a new generation; see package restored.
	RestoreFile = "restore.json"
	// ServersFile has the addresses of members that a site has learned; see package site.
	ServersFile = "servers.json"
	// RevokedFile is the Index of the revoked tokens that a site has seen, with the time at which each left the table.
	//
	//	{"version":1,"tokens":{"9f2c…":0,"b41d…":1767355200}}
	RevokedFile = "revoked.json"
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
	// ServedFile is the Index of the inboxes that `bucket-relay each` serves, with their ledger ids:
	//
	//	{"version":1,"inboxes":{"/srv/in":"7c9e6679-…"}}
	ServedFile = "served.json"
	// DirectoriesFile is the Index of the outboxes, inboxes and archives that the node has opened.
	// Package config reads it too.
	//
	//	{"version":1,"directories":{"/srv/disk/in":{"mount":"/srv/disk","id":"7c9e6679-…",
	//	  "origin":{"path":"/srv/disk/in","file_system":"ext4:5f0c…","dir":"/in"}}}}
	DirectoriesFile = "directories.json"
	// FormersFile is the Index of former outboxes: directories that were moved away from an
	// outbox's path and still hold files.
	//
	//	{"version":1,"outboxes":{"/srv/out.1":{"spool":"/srv/out","id":"2f1f3769-…"}}}
	FormersFile = "former-outboxes.json"
	// OutboxesFile is the Index of the outboxes that the node has opened, until their directories are removed.
	//
	//	{"version":1,"outboxes":{"/srv/out":{"name":"orders","id":"2f1f3769-…","mount":"/srv","had_files":true}}}
	OutboxesFile = "outboxes.json"
	// StraysFile is the Index of the outboxes to whose paths files were written while their disks were not mounted.
	//
	//	{"version":1,"outboxes":{"/srv/disk/out":{"files":5,"example":"a.csv","place":"ext4:5f0c…:/srv/disk/out","hidden":true}}}
	StraysFile = "stray-files.json"
	// FormerCollectorsFile is the Index of the collectors that have left the table:
	//
	//	{"version":1,"collectors":{"c-1f0a…":{"cluster":"prices","node_name":"shop-2","token":"…","left_ms":1798371000000}}}
	//
	// The entry of a worker also has "worker":true.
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

// SaveFile atomically creates or replaces the file at path with the output of write; see [safepath.Replace].
// It replaces only regular files, never a device or pipe.
func SaveFile(path string, write func(io.Writer) error) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s exists and is not a regular file", path)
	}
	return safepath.Replace(safepath.OS{}, path, path+"."+NewID()+".partial", 0o640, write) // a unique name cannot clobber another file
}

// Rename renames a file within its directory, and syncs the directory. It replaces a file that has
// the new name.
func Rename(path, newPath string) error {
	if err := safepath.Rename(path, newPath); err != nil {
		return err
	}
	return safepath.SyncDir(filepath.Dir(newPath))
}

// sector is the number of bytes that a disk writes atomically.
const sector = 512

// WriteFile atomically replaces a file in the data directory with data, as SaveFile does.
//
// If the disk is full, WriteFile overwrites the file in place, provided that data is no longer than
// the old file, and the old file fits in one sector. This needs no free space on most file systems.
// The rest of the old file is filled with newlines, so readers must ignore trailing white space.
func WriteFile(path string, data []byte) error { return writeFile(safepath.OS{}, path, 0o640, data) }

func writeFile(d safepath.Disk, path string, mode os.FileMode, data []byte) error {
	err := safepath.Replace(d, path, path+".tmp", mode, func(w io.Writer) error {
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

// WriteSecret replaces a file that only the node's user may read.
func WriteSecret(path, text string) error {
	return safepath.Replace(safepath.OS{}, path, path+".tmp", 0o600, func(w io.Writer) error {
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

// ReadJSON decodes the file at path into v. The file must be a JSON object whose field "version" has the given value.
// ReadJSON returns fs.ErrNotExist if the file does not exist.
func ReadJSON(path string, version int, v any) error {
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var header struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(raw, &header); err != nil {
		return err
	}
	if header.Version != version {
		return fmt.Errorf("version %d, want %d", header.Version, version)
	}
	return json.Unmarshal(raw, v)
}
