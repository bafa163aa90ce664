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
	"syscall"
)

// What lies in a data directory.
const (
	IdentityFile = "node.json"   // who the node is: an Identity
	LockFile     = "lock"        // keeps a second node out
	TokenFile    = "token"       // for the commands of this machine; there while the node has a network key
	ClientFile   = "client.json" // key and certificate of a client node; secret
	RaftDir      = "raft"        // log and snapshots, of a member
	HistoryDir   = "history"     // what happened to files lately; see package history
	TableFile    = "table.json"  // the last table: a node that starts alone sends by it
	// CollectorsFile is the Index of what the network gave to collectors that ask for it:
	//
	//	{"version":1,"collectors":{"/srv/in":{"id":"c-1f0a…","port":10100}}}
	CollectorsFile = "collectors.json"
	// LedgersFile is the Index of the collectors that inboxes belong to, by the ids of their ledgers:
	//
	//	{"version":1,"ledgers":{"7c9e6679-…":"c-1f0a…"}}
	LedgersFile = "ledgers.json"
	// DirectoriesFile is the Index of the outboxes, inboxes and archives that the node has opened.
	// Package config reads it too.
	//
	//	{"version":1,"directories":{"/srv/disk/in":{"mount":"/srv/disk","id":"7c9e6679-…"}}}
	DirectoriesFile = "directories.json"
	// FormersFile is the Index of directories that were outboxes and are not empty:
	//
	//	{"version":1,"outboxes":{"/srv/out.1":{"spool":"/srv/out","id":"2f1f3769-…"}}}
	FormersFile = "former-outboxes.json"
	// PausesFile is the Index of what people have paused, by kind and name:
	//
	//	{"version":1,"pauses":{"outbox gateway":{"kind":"outbox","name":"gateway","by":"ops","since":"…"}}}
	PausesFile = "pauses.json"
)

// SaveFile puts a file at path that holds what write writes, all of it or
// not at all: partial file beside it, sync, rename, sync of the directory. A
// reader, and whoever looks after a crash, sees the old content or the new. When
// write fails, the old content stays, nothing else is left, and its error is
// returned as it is. Only a regular file is replaced: never a device or a pipe.
func SaveFile(path string, write func(io.Writer) error) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is there and no regular file", path)
	}
	return replace(path, path+"."+NewID()+".partial", 0o640, write) // never somebody else's
}

func replace(path, partial string, mode os.FileMode, write func(io.Writer) error) (err error) {
	f, err := os.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(partial) // what went wrong first is told
		}
	}()
	if err := errors.Join(write(f), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(partial, path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// sector is what a disk writes whole or not at all, in bytes.
const sector = 512

// WriteFile replaces a file of the data directory by data, as SaveFile does. On a full disk JSON
// that is no longer than what is there is written over it, which takes no room: to run is what
// makes some.
func WriteFile(path string, data []byte) error {
	err := replace(path, path+".tmp", 0o640, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if !isFull(err) {
		return err
	}
	info, statErr := os.Stat(path)
	data = bytes.TrimRight(data, "\n")
	if statErr != nil || info.Size() < int64(len(data)) || info.Size() > sector || !json.Valid(data) {
		return err
	}
	f, openErr := os.OpenFile(path, os.O_WRONLY, 0)
	if openErr != nil {
		return err
	}
	_, writeErr := f.Write(append(data, strings.Repeat("\n", int(info.Size())-len(data))...))
	return errors.Join(writeErr, f.Sync(), f.Close())
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// WriteSecret replaces a file that only the node's user may read.
func WriteSecret(path, text string) error {
	return replace(path, path+".tmp", 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, text+"\n")
		return err
	})
}

// WriteJSON replaces path by v as JSON likewise.
func WriteJSON(path string, v any) error {
	raw, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(path, append(raw, '\n'))
}
