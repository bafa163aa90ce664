package httpapi

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Resend is a request to send archived files again.
type Resend struct {
	Spool string `json:"spool,omitempty"` // the outbox; the default is every outbox that has an archive or a copied directory
	// Since and Until select files by the time at which they entered the archive.
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"` // exclusive; the default is now
	// Match has patterns for the original name, one on each line, as in the setting match: `*.csv`, `Shows/`.
	Match string `json:"match,omitempty"`
	// Unfinished selects only the files whose last job or delivery was cancelled, dropped or removed.
	Unfinished bool `json:"unfinished,omitempty"`
	// OmitsSkipped leaves out the files that --skip-existing has withheld. A site without remote_admin sets it for every
	// request through its tunnel.
	OmitsSkipped bool `json:"omits_skipped,omitempty"`
	// To is the only collector that gets the files, by its name or id. It gets the files
	// that the rules send to its cluster. If To is empty, the files are routed like new files.
	To          string `json:"to,omitempty"`
	IgnoreRules bool   `json:"ignore_rules,omitempty"` // the collector To gets the files of other clusters too
	DryRun      bool   `json:"dry_run,omitempty"`      // count the files without sending them
	// Progress asks for newline-delimited JSON: a few states per second, of which the last has `done`.
	Progress bool `json:"progress,omitempty"`
}

// Resent is the state of a resend.
type Resent struct {
	Files  int   `json:"files"` // selected files, without the skipped ones
	Bytes  int64 `json:"bytes"` // their size
	Queued int   `json:"queued"`
	// Skipped counts the matching files that the rules do not send to any cluster, or not to that of To.
	Skipped int `json:"skipped,omitempty"`
	// Shortened counts the selected files whose long names could not be recovered in full.
	Shortened int `json:"shortened,omitempty"`
	// Copied counts the selected files that come from copied directories.
	Copied int `json:"copied,omitempty"`
	// Unarchived counts the selected files that are not in the archive yet, because they still wait for
	// another collector or are dead letters there.
	Unarchived int `json:"unarchived,omitempty"`
	// Ordered reports that files of an ordered outbox are selected.
	Ordered bool `json:"ordered,omitempty"`
	// Approximate counts the selected files of ordered outboxes whose positions were not recorded.
	Approximate int `json:"approximate,omitempty"`
	Failed      int `json:"failed,omitempty"` // files that could not be queued
	// Sample has the first few selected names.
	Sample []string `json:"sample,omitempty"`
	// Problems names the first few skipped files and the first few failed files, each with the reason.
	Problems []string `json:"problems,omitempty"`
	Waiting  string   `json:"waiting,omitempty"` // what the resend is waiting for
	Done     bool     `json:"done,omitempty"`
	Error    string   `json:"error,omitempty"` // why the resend stopped before it had tried all files
	// Until is the effective [Resend.Until]. After a dry run, a request that passes this time affects only
	// files that were counted. It omits the unarchived files that have entered the archive since then.
	Until time.Time `json:"until,omitzero"`
}

// Check returns an error that names the cause if the request is invalid.
func (r Resend) Check() error {
	_, _, isQueue := CutQueueName(r.To)
	switch {
	case r.Since.IsZero():
		return errors.New("since is missing: it selects the files by the time at which they were archived")
	case r.To != "" && !isQueue && (strings.Contains(r.To, "@") || fsm.CheckIdent(r.To) != nil):
		return fmt.Errorf("to %.100q: want INBOX or CLUSTER@INBOX", r.To)
	case r.IgnoreRules && r.To == "":
		return errors.New("the rules can be ignored only if an inbox is given")
	}
	if _, err := r.Patterns(); err != nil {
		return err
	}
	return checkPeriod(r.Since, r.Until)
}

// Patterns parses Match. An empty list selects every file.
func (r Resend) Patterns() (all spool.Patterns, _ error) {
	for text := range strings.Lines(r.Match) {
		if text = strings.TrimRight(text, "\r\n"); text == "" {
			return nil, errors.New("a pattern is empty")
		}
		pattern, err := spool.ParseSelector(text)
		if err != nil {
			return nil, err
		}
		all = append(all, pattern)
	}
	return all, nil
}
