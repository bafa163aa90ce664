package each

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A foreign staging directory belongs to another journal. Its inbox may be lost, but it may also be unmounted,
// or share the outbox. The runner cannot distinguish these cases, so it frees space only in ways that the other journal tolerates.

const (
	// ownerGrace is how long a running owner has to remove a link itself.
	ownerGrace = 3 * time.Second
	// foreignExpiry is how long an owner can return and learn that its output has left.
	foreignExpiry = 30 * 24 * time.Hour
	// The pause after a cleaning is checkInterval, or cleanPause times its duration if that is longer.
	cleanPause = 100
)

// AbandonedOutputs describes the complete outputs in foreign staging directories that may not have been delivered.
type AbandonedOutputs struct {
	Files int    `json:"files"`
	Dir   string `json:"dir"` // one of their directories
}

// Reason describes the outputs to an operator.
func (a AbandonedOutputs) Reason() string {
	return fmt.Sprintf("%s has outputs of `bucket-relay each` for another or a lost inbox, and they may not have been delivered", a.Dir)
}

// AbandonedRemedy is the remedy for [AbandonedOutputs].
const AbandonedRemedy = "start `bucket-relay each` for that inbox; if the inbox is lost, move the files that you still need into the outbox, and delete the directory"

// cleanLoop cleans the foreign staging directories of an outbox until ctx ends.
func (c *chain) cleanLoop(ctx context.Context, outbox string) {
	var lastError string
	for pause := c.seams.checkInterval; ; {
		await.Sleep(ctx, pause)
		if ctx.Err() != nil {
			return
		}
		began := time.Now()
		abandoned, err := c.clean(ctx, outbox, began)
		if ctx.Err() != nil {
			return
		}
		pause = max(c.seams.checkInterval, c.seams.scaled(cleanPause*time.Since(began)))
		if err != nil && disk.RootCauseText(err) != lastError {
			lastError = disk.RootCauseText(err)
			c.reportError(fmt.Errorf("cannot free the space of outputs that another inbox has left in %s: %w", outbox, err))
		}
		c.update(func(s *ChainStatus) {
			if s.Abandoned.Files == 0 && abandoned.Files > 0 {
				c.reportError(errors.New(abandoned.Reason() + "; " + AbandonedRemedy))
			}
			s.Abandoned = abandoned
		})
	}
}

// clean cleans each foreign staging directory once, and returns the outputs that it must leave. It continues after a failure.
func (c *chain) clean(ctx context.Context, outbox string, now time.Time) (abandoned AbandonedOutputs, err error) {
	root, err := c.seams.open(outbox)
	if err != nil {
		return abandoned, nil // the next attempt reports that
	}
	defer func() { _ = root.Close() }() // only read
	var failed error
	err = withSub(root, stageDir, func(parent disk.Dir) error {
		return disk.Each(parent, func(e disk.Entry) error {
			if id, err := spool.ParseSpoolID(e.Name); err != nil || id == c.store.id || !e.Type.IsDir() {
				return nil
			}
			dir, err := parent.Sub(e.Name, false)
			if err != nil {
				return nil // it has just been deleted, or belongs to another user
			}
			s := foreignStage{dir: dir, now: now, grace: c.seams.scaled(ownerGrace), emptyName: disk.NewPrefix + c.store.id.String()}
			failed = cmp.Or(failed, errors.Join(s.clean(ctx), dir.Close()))
			if s.abandoned > 0 {
				abandoned.Files += s.abandoned
				abandoned.Dir = connector.Truncate(dir.Path(), maxChainPathBytes)
			}
			return ctx.Err()
		})
	})
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return abandoned, cmp.Or(err, failed)
}

// foreignStage is one pass over a foreign staging directory. No change needs to be durable.
type foreignStage struct {
	dir       disk.Dir
	now       time.Time
	grace     time.Duration
	emptyName string // the temporary name of an empty file

	hasWitness bool
	abandoned  int
}

func (s *foreignStage) clean(ctx context.Context) (err error) {
	// The witness is read first. An owner that renews it has removed the links that prove nothing.
	s.hasWitness, err = hasWitness(s.dir)
	if err != nil {
		return err
	}
	var failed error
	err = disk.Each(s.dir, func(e disk.Entry) error {
		if err := s.cleanEntry(e); !errors.Is(err, fs.ErrNotExist) { // its owner is running
			failed = cmp.Or(failed, err)
		}
		return ctx.Err()
	})
	return cmp.Or(err, failed)
}

func (s *foreignStage) cleanEntry(e disk.Entry) error {
	if e.Type.IsDir() {
		return s.cleanDir(e.Name)
	}
	if !e.Type.IsRegular() {
		return nil
	}
	st, err := s.dir.Stat(e.Name)
	if err != nil {
		return err
	}
	age := s.now.Sub(st.Changed()) // the removal of another name sets the change time
	isLastLink := strings.HasSuffix(e.Name, linkSuffix) && st.Links == 1
	holdsContent := isLastLink && st.Size > 0 // otherwise an earlier pass may have emptied it
	switch {
	case strings.HasSuffix(e.Name, wholeSuffix), holdsContent && !s.hasWitness: // it may not have been delivered
		if age >= connector.StuckAfter {
			s.abandoned++
		}
	case holdsContent && age >= s.grace: // it has left the outbox
		return s.empty(e.Name)
	case age >= foreignExpiry && (isLastLink || strings.HasSuffix(e.Name, partSuffix)):
		return s.dir.Remove(e.Name)
	}
	return nil
}

// cleanDir is cleanEntry for the results of an input, or for their further links.
func (s *foreignStage) cleanDir(name string) error {
	st, err := s.dir.Stat(name)
	if err != nil {
		return err
	}
	age := s.now.Sub(st.Changed())
	switch _, suffix := cutSuffix(name); {
	case suffix == resultsWholeSuffix && age >= connector.StuckAfter:
		s.abandoned++
	case (suffix == jobSuffix || suffix == resultsPartSuffix) && age >= foreignExpiry:
		return removeTree(s.dir, name)
	case suffix == furtherSuffix && s.hasWitness && age >= s.grace:
		return removeFurtherLinks(s.dir, name)
	}
	return nil
}

// empty replaces the link to an output that has left with an empty file, which means the same to its owner.
// The owner would take a missing link for a lost output. Truncating the output is not safe, because a power
// cut could return it to its queue.
func (s *foreignStage) empty(name string) error {
	if err := disk.RemoveIfExists(s.dir, s.emptyName); err != nil {
		return err
	}
	f, err := s.dir.Create(s.emptyName, 0o640)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return s.dir.Rename(s.emptyName, s.dir, name)
}
