package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// An outbox raises an alarm for most files that it cannot send. It leaves out hidden files, system entries and temporary
// names without one, because producers create them for their own use. A result is meant to be sent, so the runner
// reports those.

const (
	unsentFile = "unsent"
	// maxUnsentResults bounds the entries that the runner remembers.
	maxUnsentResults = 10_000
	// maxUnsentPathBytes keeps an UnsentResults within connector.ReportBytes, even if JSON escapes every byte.
	maxUnsentPathBytes = 1000
)

// UnsentResults describes the results that stay in an outbox because of their names.
type UnsentResults struct {
	Entries  int    `json:"entries"` // files and whole directories
	Example  string `json:"example"` // the absolute path of the oldest
	IsHidden bool   `json:"hidden,omitempty"`
}

// Reason describes the results to an operator.
func (u UnsentResults) Reason() string {
	why := leftOutReason
	if u.IsHidden {
		why = "an outbox leaves out names that begin with a dot"
	} else if ending := spool.IncompleteSuffix(u.Example); ending != "" {
		why = fmt.Sprintf("an outbox takes a name that ends in %s for unfinished, unless its setting final_names lists it", ending)
	}
	others := ""
	if u.Entries > 1 {
		others = fmt.Sprintf(" (and %d more)", u.Entries-1)
	}
	return fmt.Sprintf("the result %q%s is not sent, because %s", u.Example, others, why)
}

// UnsentRemedy is the remedy for [UnsentResults].
const UnsentRemedy = "rename or delete it, and make the command leave such files out or pack them into an archive"

// leftOutEntry returns the part of a path because of which a plain outbox leaves it out, or "".
func leftOutEntry(path string) string {
	if at := strings.Index("/"+path, "/."); at >= 0 {
		hidden, _, _ := strings.Cut(path[at:], "/")
		return path[:at] + hidden
	}
	if connector.IsSystemEntry(path, false) {
		return path
	}
	for end := range len(path) + 1 {
		isEntry := end == len(path) || path[end] == '/'
		if isEntry && spool.IncompleteSuffix(path[:end]) != "" {
			return path[:end]
		}
	}
	return ""
}

// unsentWatch watches the results that an outbox may leave out, until they are gone. It is safe for concurrent use.
type unsentWatch struct {
	journal     disk.Dir
	outbox      string
	seams       seams
	reportError func(error)

	mu    sync.Mutex
	added []string // since the last check

	// The goroutine that checks owns these fields.
	recent   []string // final_names may allow an entry, so the node gets one interval to take it
	unsent   []string // the oldest first
	reported UnsentResults
}

func (w *unsentWatch) add(p Publication) {
	if p.Dir != w.outbox {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.added = append(w.added, p.LeftOut...)
	if len(w.added) > maxUnsentResults { // the log of an earlier runner also has entries that are long gone
		w.added = slices.Delete(w.added, 0, maxUnsentResults/2)
	}
}

// checkLoop reports the unsent results until ctx ends. It begins with the results of earlier runners.
func (w *unsentWatch) checkLoop(ctx context.Context) {
	if err := readOutputLog(ctx, w.journal, w.add); err != nil && ctx.Err() == nil {
		w.reportError(fmt.Errorf("cannot read which results were not sent: %w", err))
	}
	for ; ctx.Err() == nil; await.Sleep(ctx, w.seams.checkInterval) {
		w.check()
	}
}

func (w *unsentWatch) check() {
	due := w.recent
	w.mu.Lock()
	w.recent = w.added
	w.added = nil
	w.mu.Unlock()
	if len(due)+len(w.unsent) == 0 {
		return
	}
	w.unsent = w.remaining(w.unsent)
	due = w.remaining(due)
	due = slices.DeleteFunc(due, func(entry string) bool { return slices.Contains(w.unsent, entry) })
	if len(due) > 0 {
		w.reportError(errors.New(w.describe(due).Reason() + "; " + UnsentRemedy))
	}
	w.unsent = append(w.unsent, due[:min(len(due), maxUnsentResults-len(w.unsent))]...)
	if status := w.describe(w.unsent); status != w.reported {
		w.reported = status
		if err := connector.WriteReport(w.journal, unsentFile, status); err != nil {
			w.reportError(fmt.Errorf("cannot report the unsent results to the node: %w", err))
		}
	}
}

// remaining returns the entries that may still be in the outbox, each once.
func (w *unsentWatch) remaining(entries []string) []string {
	root, err := w.seams.open(w.outbox)
	if err != nil {
		return entries // the next attempt reports that
	}
	tree := disk.NewTree(root)
	defer func() { _ = tree.Close() }() // only read
	isSeen := map[string]bool{}
	return slices.DeleteFunc(entries, func(entry string) bool {
		if isSeen[entry] {
			return true
		}
		isSeen[entry] = true
		_, err := tree.Stat(entry)
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe)
	})
}

func (w *unsentWatch) describe(entries []string) UnsentResults {
	if len(entries) == 0 {
		return UnsentResults{}
	}
	return UnsentResults{
		Entries:  len(entries),
		Example:  connector.Truncate(filepath.Join(w.outbox, entries[0]), maxUnsentPathBytes),
		IsHidden: spool.IsHidden(entries[0]),
	}
}
