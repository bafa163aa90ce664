package sending

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file finds the stray files that were written while the node was stopped. Only root can look underneath a mount,
// so the service gets a report from a step that runs before its start.

// strayReportFile has a strayReport. Only the service's user can read it, because it has file names.
const strayReportFile = "/run/bucket-relay-strays.json"

type strayReport struct {
	Version  int                    `json:"version"`
	Outboxes map[string]strayRecord `json:"outboxes"`
}

// RemoveStrayReport removes the result of [WriteStrayReport].
func RemoveStrayReport() { _ = safepath.Remove(strayReportFile) } // it is usually missing

// WriteStrayReport searches underneath the mounts of open and closed outboxes, and leaves the result for the next start
// of the service, which runs as user. After an error, the report may be incomplete.
func WriteStrayReport(open []config.Uploader, closed []string, user string) error {
	outboxes := map[string]outbox.Selection{}
	for _, path := range closed {
		outboxes[path] = outbox.Selection{Subdirectories: true}
	}
	for _, c := range open {
		outboxes[c.Spool] = selectionOf(c)
	}
	found, searchErr := searchStrays(outboxes, diskguard.ReloadWait)
	if len(found) == 0 {
		return searchErr
	}
	reader, err := userdb.Lookup(cmp.Or(user, "0"))
	if err != nil {
		return err
	}
	text, err := json.Marshal(strayReport{Version: 1, Outboxes: found})
	return errors.Join(searchErr, err, safepath.ReplaceFile(strayReportFile, text, 0o400, reader.UID, -1))
}

func readStrayReport() (map[string]strayRecord, error) {
	text, err := safepath.ReadFile(strayReportFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var report strayReport
	err = json.Unmarshal(text, &report)
	return report.Outboxes, err
}

// searchStrays searches all outboxes concurrently. It skips an outbox whose search hangs.
func searchStrays(outboxes map[string]outbox.Selection, timeout time.Duration) (map[string]strayRecord, error) {
	type search struct {
		done   chan struct{}
		record strayRecord
		err    error
	}
	searches := map[string]*search{}
	deadline := time.Now().Add(timeout)
	for path, sent := range outboxes {
		s := new(search)
		s.done = diskguard.Background(func() { s.record, s.err = searchOutbox(path, sent) })
		searches[path] = s
	}
	found := map[string]strayRecord{}
	var errs []error
	for path, s := range searches {
		if !diskguard.ClosedBy(s.done, deadline) {
			continue
		}
		if s.record.Files > 0 {
			found[path] = s.record
		}
		if s.err != nil {
			errs = append(errs, fmt.Errorf("look for hidden files in %s: %w", path, s.err))
		}
	}
	return found, errors.Join(errs...)
}

// searchOutbox counts the files underneath all mounts of one outbox. If there are none, it counts the files in a bare
// mount point, because the mount may still come before the node starts.
func searchOutbox(path string, sent outbox.Selection) (found strayRecord, err error) {
	if found, err = countLayers(path, sent); found.Files > 0 { // first, because it does not access the mounted disk
		return found, err
	}
	if resolved, linkErr := safepath.EvalSymlinks(path); linkErr == nil && resolved != path {
		found, err = countLayers(resolved, sent)
	}
	if _, idErr := safepath.Stat(filepath.Join(path, ".relay")); found.Files > 0 || !errors.Is(idErr, fs.ErrNotExist) {
		return found, err
	}
	if bare, openErr := openBareDir(path); openErr == nil { // the node reports the errors of a visible directory
		defer bare.close()
		found, _ = bare.count(sent)
	}
	return found, err
}

// countLayers adds up the files underneath each mount at or above path.
func countLayers(path string, sent outbox.Selection) (found strayRecord, err error) {
	for _, parent := range mount.CoveredFrom(path) {
		layer, layerErr := countCovered(parent, path, sent)
		err = errors.Join(err, layerErr)
		if layer.Files > 0 {
			layer.Files += found.Files
			layer.Hidden = true
			found = layer
		}
	}
	return found, err
}

// countCovered counts the files that path would have without the mounts below parent.
func countCovered(parent, path string, sent outbox.Selection) (strayRecord, error) {
	origin, err := mount.OriginOf(parent)
	if err != nil {
		return strayRecord{}, err
	}
	dir, err := mount.OpenUncovered(parent)
	if err != nil {
		return strayRecord{}, err
	}
	bare := newBareDir(dir, origin, strings.Split(strings.TrimPrefix(path[len(parent):], "/"), "/"))
	defer bare.close()
	return bare.count(sent)
}
