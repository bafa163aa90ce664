package each

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// The pause after a search for an overdue output is searchPause times its duration, within these bounds.
	// The upper bound is well below connector.StuckAfter, after which the result is outdated.
	minSearchInterval = time.Minute
	maxSearchInterval = 5 * time.Minute
	searchPause       = 100
	// outboxLockName is the file in an outbox's relayDir that a running node has locked.
	outboxLockName = "lock"
)

// These texts describe an output with a name such as Thumbs.db.
const (
	leftOutReason = "an outbox leaves out the files and directories that a NAS or a desktop creates for its own use"
	leftOutRemedy = "match the name with final_names on the outbox, or delete the output"
)

// WaitingOutputs describes the outputs whose inputs are pending because the outputs have not left their outbox.
type WaitingOutputs struct {
	Files  int    `json:"files"`
	Oldest string `json:"oldest"` // the name of the input whose output has waited longest
	Since  int64  `json:"since"`  // when it was published, as a Unix time
	// HeldAt is when the oldest output was last found in the outbox of a running node, or else when the runner started.
	HeldAt int64 `json:"held_at"`
	// Reason says why an overdue output was not found in a queue there. It is "" if it was.
	Reason string `json:"reason,omitempty"`
	Remedy string `json:"remedy,omitempty"`
}

// Condition rates the outputs by their age. They are never stuck while a running node holds the oldest,
// because a consumer may take days, and the outbox reports its own problems.
func (w WaitingOutputs) Condition() spool.Condition {
	if w.Files == 0 {
		return spool.Condition{}
	}
	c := connector.ConditionByAge(spool.CodeEach, time.Unix(w.Since, 0), "the next inbox has not yet received or processed it",
		message.Format("%s shows what the outbox waits for", message.Run("spools")))
	if c.Status == spool.StatusStuck && !connector.IsOverdue(time.Unix(w.HeldAt, 0)) {
		c.Status = spool.StatusWaiting
	}
	switch {
	case w.Reason != "":
		c.SetReason("%s", w.Reason)
		c.SetRemedy("%s", w.Remedy)
	case c.Status == spool.StatusStuck:
		c.SetReason("`each` has stopped checking it")
		c.SetRemedy("check that `each` is not suspended, and that the disk of the outbox responds")
	}
	c.SetReason("`bucket-relay each` keeps %q pending until its output has left the outbox: %s", w.Oldest, c.Reason)
	return c
}

// diagnosis is what the runner knows about the oldest output.
type diagnosis struct {
	searchAt       time.Time // the earliest time of the next search
	heldAt         time.Time // see WaitingOutputs
	reason, remedy string    // see WaitingOutputs
	isReported     bool      // reason has been reported, and outputs have been overdue ever since
}

// oldest returns the output that has waited longest, and the number of outputs that wait. It omits lost
// outputs, which are dead letters.
func (c *chain) oldest() (oldest followed, waiting int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.queue {
		if f.note.kind != noteOutput {
			continue
		}
		waiting++
		if waiting == 1 || f.since.Before(oldest.since) {
			oldest = f
		}
	}
	return oldest, waiting
}

// reportWaiting reports the waiting outputs to the node, and returns the report.
func (c *chain) reportWaiting() (w WaitingOutputs) {
	if f, n := c.oldest(); n > 0 {
		d := c.diagnosis
		w = WaitingOutputs{
			Files:  n,
			Oldest: connector.Truncate(f.note.path, maxChainPathBytes),
			Since:  f.since.Unix(),
			HeldAt: d.heldAt.Unix(),
			Reason: connector.Truncate(d.reason, maxChainTextBytes),
			Remedy: connector.Truncate(d.remedy, maxChainTextBytes),
		}
	}
	c.update(func(s *ChainStatus) { s.Waiting = w })
	return w
}

// diagnoseIfDue finds out why the oldest output is overdue, and reports each cause once. checkErr is the
// error of the last check of the links.
func (c *chain) diagnoseIfDue(ctx context.Context, checkErr error) {
	d := &c.diagnosis
	began := time.Now()
	f, _ := c.oldest()
	if !connector.IsOverdue(f.since) {
		*d = diagnosis{heldAt: d.heldAt}
		return
	}
	if began.Before(d.searchAt) {
		return
	}
	found, err := c.search(ctx, f)
	if ctx.Err() != nil {
		return
	}
	if err = cmp.Or(err, checkErr); err != nil {
		b := connector.BlockerOf(err)
		found = finding{reason: b.Reason, remedy: b.Remedy}
	}
	if found.isHeld {
		d.heldAt = began
	}
	isNew := !d.isReported || d.reason != found.reason
	d.reason = found.reason
	d.remedy = found.remedy
	d.isReported = true
	d.searchAt = time.Now().Add(min(maxSearchInterval, max(c.seams.scaled(minSearchInterval), searchPause*time.Since(began))))
	if cond := c.reportWaiting().Condition(); isNew {
		c.reportError(errors.New(cond.Reason + "; " + cond.Remedy))
	}
}

// finding is what a search says about an overdue output.
type finding struct {
	isHeld         bool // it is in the outbox of a running node, which may yet send it, or it has just left
	reason, remedy string
}

// search looks for an overdue output. Of several results, it takes a result that has not left.
func (c *chain) search(ctx context.Context, f followed) (finding, error) {
	held := finding{isHeld: true}
	outbox := filepath.Dir(filepath.Dir(f.note.detail))
	root, err := c.seams.open(outbox)
	if err != nil {
		return held, err
	}
	tree := disk.NewTree(root)
	defer func() { _ = tree.Close() }() // only read
	linkPath, link, err := statWaitingLink(tree, f)
	if err != nil || linkPath == "" {
		return held, err
	}
	isServed, err := disk.IsLocked(filepath.Join(outbox, relayDir), outboxLockName)
	if err != nil {
		return held, err
	}
	if !isServed {
		return finding{
			reason: "no running node uses the outbox " + outbox,
			remedy: "start its node; if the outbox has moved, restart `each` with the new path as --out or --results",
		}, nil
	}
	path, err := findInode(ctx, root, link.Ino)
	if err != nil || path != "" {
		return findingAt(outbox, path), err
	}
	if link, err = tree.Stat(linkPath); err != nil || link.Links == 1 {
		return held, ignoreMissing(err)
	}
	return finding{
		reason: "the outbox no longer has the output, but a backup or an archive has a hard link to it",
		remedy: "delete that link; list the links with: find / -samefile " + filepath.Join(outbox, linkPath),
	}, nil
}

// statWaitingLink returns the path in an outbox of a link whose output has not left, or "".
func statWaitingLink(outbox *disk.Tree, f followed) (string, disk.Stat, error) {
	stagePath := stageDir + "/" + filepath.Base(f.note.detail)
	stage, err := outbox.OpenDir(stagePath)
	if err != nil {
		return "", disk.Stat{}, err
	}
	defer func() { _ = stage.Close() }() // the removal of a link need not be durable
	isWitnessed, err := hasWitness(stage)
	if err != nil {
		return "", disk.Stat{}, err
	}
	name, err := waitingLink(stage, f.id, isWitnessed)
	if err != nil || name == "" {
		return "", disk.Stat{}, err
	}
	st, err := outbox.Stat(stagePath + "/" + name)
	return stagePath + "/" + name, st, err
}

// findingAt describes an output that has the given path in the outbox of a running node.
func findingAt(outbox, path string) finding {
	if strings.HasPrefix(path, relayDir+"/") { // it is in a queue
		return finding{isHeld: true}
	}
	if spool.IsHidden(path) {
		return finding{reason: fmt.Sprintf("the outbox leaves out the hidden file %q", path), remedy: UnsentRemedy}
	}
	if connector.IsSystemEntry(path, false) {
		return finding{reason: leftOutReason, remedy: fmt.Sprintf("%s %q", leftOutRemedy, path)}
	}
	trace := message.Run("trace", message.Word(filepath.Join(outbox, path)))
	return finding{
		isHeld: true,
		reason: fmt.Sprintf("the outbox has not taken %q", path),
		remedy: message.Format("%s shows why; if the outbox leaves the file out, rename or delete it", trace).String(),
	}
}

// findInode returns the path of a file below d, other than a staged one, that has the given inode number, or "". It can
// miss a file that moves.
func findInode(ctx context.Context, d disk.Dir, ino uint64) (path string, err error) {
	err = disk.Each(d, func(e disk.Entry) (err error) {
		path, err = findInodeAt(ctx, d, e, ino)
		switch {
		case path != "":
			return fs.SkipAll
		case errors.Is(err, fs.ErrNotExist), disk.IsNotPermitted(err): // such as lost+found
			return nil
		}
		return cmp.Or(err, ctx.Err())
	})
	if path != "" {
		return path, nil
	}
	return "", err
}

// findInodeAt is findInode for one entry of d.
func findInodeAt(ctx context.Context, d disk.Dir, e disk.Entry, ino uint64) (path string, err error) {
	if e.Type.IsRegular() {
		st, err := d.Stat(e.Name)
		if err != nil || st.Ino != ino {
			return "", err
		}
		return e.Name, nil
	}
	if !e.Type.IsDir() || e.Name == stageDir {
		return "", nil
	}
	err = withSub(d, e.Name, func(sub disk.Dir) (err error) {
		path, err = findInode(ctx, sub, ino)
		return err
	})
	if path == "" {
		return "", err
	}
	return e.Name + "/" + path, nil
}
