package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
)

func newArchive() *cobra.Command {
	var relays []string
	var warehouse string
	cmd := &cobra.Command{
		Use:   "archive --relay URL=DIR… --warehouse DIR",
		Short: "Append the files of an inbox to one file a day",
		Long: `Take files from the inboxes and append what is in them to warehouse/YYYY-MM-DD,
each exactly once, also when this service is killed in the middle.`,
		Args: args(cobra.NoArgs),
	}
	cmd.Flags().StringArrayVar(&relays, "relay", nil, relayUsage)
	cmd.Flags().StringVar(&warehouse, "warehouse", "warehouse", "directory of the files")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		relays, err := parseRelays(relays)
		if err != nil {
			return err
		}
		a := &archive{dir: warehouse, needsRecovery: true}
		if err := os.MkdirAll(warehouse, 0o755); err != nil {
			return err
		}
		lock, err := lockDir(warehouse, ".lock")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, lock.Close()) }()
		if err := a.recover(); err != nil {
			return fmt.Errorf("recover %s: %w", a.journal(), err)
		}
		var inboxes []string
		for _, r := range relays {
			inboxes = append(inboxes, r.inbox())
		}
		consumeLoop(cmd.Context(), inboxes, a.process, newLogger(cmd.ErrOrStderr()))
		return nil
	}
	return cmd
}

// archive appends files to a warehouse. Before it appends it notes in a journal
// what file it takes, and how long the day was before: if it is killed before the
// file is removed from the inbox, the day is cut to that length and the file
// appended again. One archive at a time has a warehouse, by a lock: two would cut off
// what the other appended.
type archive struct {
	dir           string
	needsRecovery bool // the journal's file may not be all over
}

// take appends one file to its day. If the one before failed in the middle, that
// is ended first.
func (a *archive) process(path string) error {
	if err := a.recover(); err != nil {
		return err
	}
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it was the one before
	}
	if err != nil {
		return err
	}
	n := newJournalEntry(path, content)
	if info, err := os.Stat(filepath.Join(a.dir, n.Day)); err == nil {
		n.Size = info.Size()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := a.begin(n); err != nil {
		return err
	}
	return a.append(n, content)
}

// append writes content at the end that the day had, and lets go of the file.
func (a *archive) append(n journalEntry, content []byte) error {
	if len(content) > 0 && !bytes.HasSuffix(content, []byte("\n")) {
		content = append(content, '\n')
	}
	if err := writeDurably(filepath.Join(a.dir, n.Day), n.Size, content); err != nil {
		return err
	}
	if err := syncDir(a.dir); err != nil {
		return err
	}
	if err := os.Remove(n.Path); err != nil {
		return err
	}
	// Before the next note: a file that a power cut brings back would be a new one.
	if err := syncDir(filepath.Dir(n.Path)); err != nil {
		return err
	}
	a.needsRecovery = false
	return nil
}

// dayOf returns the day of the first report in a file, or of the file itself.
func dayOf(path string, content []byte) string {
	var first page.Report
	line, _, _ := bytes.Cut(content, []byte("\n"))
	if json.Unmarshal(line, &first) == nil && !first.Time.IsZero() {
		return first.Time.UTC().Format(time.DateOnly)
	}
	if info, err := os.Stat(path); err == nil {
		return info.ModTime().UTC().Format(time.DateOnly)
	}
	return time.Now().UTC().Format(time.DateOnly)
}

// note is what the journal holds.
type journalEntry struct {
	Path   string   `json:"path"` // of the file in the inbox
	SHA256 [32]byte `json:"sha256"`
	MTime  int64    `json:"mtime"` // of the file, in nanoseconds since 1970
	Day    string   `json:"day"`
	Size   int64    `json:"size"` // of the day before the file
}

func newJournalEntry(path string, content []byte) journalEntry {
	return journalEntry{Path: path, SHA256: sha256.Sum256(content), MTime: mtimeOf(path), Day: dayOf(path, content)}
}

func mtimeOf(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.ModTime().UnixNano()
}

func (a *archive) journal() string { return filepath.Join(a.dir, ".journal") }

// begin makes n durable, in the place of the note before it.
func (a *archive) begin(n journalEntry) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := writeDurably(a.journal()+".tmp", 0, text); err != nil {
		return err
	}
	if err := os.Rename(a.journal()+".tmp", a.journal()); err != nil {
		return err
	}
	a.needsRecovery = true
	return syncDir(a.dir)
}

// recover ends what was begun, by this run or the one before. Digest and time tell whether
// the file in the inbox is still that one, or a later one that has its name.
func (a *archive) recover() error {
	if !a.needsRecovery {
		return nil
	}
	text, err := os.ReadFile(a.journal())
	if errors.Is(err, fs.ErrNotExist) {
		a.needsRecovery = false
		return nil
	}
	var n journalEntry
	if err := errors.Join(err, json.Unmarshal(text, &n)); err != nil {
		return err
	}
	content, err := os.ReadFile(n.Path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && (sha256.Sum256(content) != n.SHA256 || mtimeOf(n.Path) != n.MTime) {
		a.needsRecovery = false
		return nil
	}
	if err != nil {
		return err
	}
	return a.append(n, content)
}

// writeDurably makes content what a file has from offset on, and syncs it. The
// file is made if it is not there; what it had beyond offset goes.
func writeDurably(path string, offset int64, content []byte) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(offset); err != nil {
		return err
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	if _, err := f.Write(content); err != nil {
		return err
	}
	return f.Sync()
}

// syncDir makes the names in a directory durable.
func syncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil // which has no such call
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
