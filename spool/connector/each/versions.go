package each

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// The results of a copied file are versions. If no node takes them from [Config.Out], the runner opens that directory as an
// inbox, whose ledger decides what a run replaces. The input is removed afterwards, so a rejected run fails its attempt.
// After a crash the command runs again, and the inbox drops the repeat. Such an output never gets its complete name.

const (
	// nodeNamePath exists in every directory that a node has opened.
	nodeNamePath = relayDir + "/node-name"
	// versionsPerGroup is the number of results that share the syncs of the inbox.
	versionsPerGroup = 64
	// Several runners may share the directory, so each locks it for one turn at a time. Opening it costs more than a small run.
	lockTurn     = time.Second
	lockPoll     = 20 * time.Millisecond
	lockPatience = 10 * time.Minute
)

// errNameTaken is returned for a run that may not replace a file in Config.Out.
var errNameTaken = errors.New("the run is rejected")

// isVersion reports whether publishVersion applies. An ordered runner passes on every version.
func (o *output) isVersion() bool {
	return o.statement.run.IsCopied && !o.ordered && servesAsInbox(o.outbox.Root)
}

// keepsVersions reports whether isVersion holds for the outputs of all copied files.
func (c Config) keepsVersions() bool {
	if c.Out == "" || c.Ordered || c.Share {
		return false
	}
	out, err := disk.Open(c.Out)
	if err != nil { // the first attempt reports a missing directory
		return false
	}
	defer func() { _ = out.Close() }() // only read
	return servesAsInbox(disk.NewTree(out))
}

// servesAsInbox reports whether a directory belongs to no node, and can hold a ledger.
func servesAsInbox(out *disk.Tree) bool {
	for _, ofNode := range []string{queuesPath, nodeNamePath} {
		if _, err := out.Stat(ofNode); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	return inbox.CheckFileSystem(out.Path()) == nil
}

// publishVersion is like publishOutput for an output whose isVersion is true.
func (r *runner) publishVersion(in *input, out *output) error {
	v := versionOffer{to: r.versions, out: out, run: out.statement.run, isPossibleDuplicate: spool.PossibleDuplicate(in.tag)}
	v.run.Results = 1
	if results, hasResults := out.content.(*results); hasResults {
		v.run.Results = results.collected.files
	}
	v.run.Spread = spool.SpreadOne // a second run of the job is a repeat, even if it differs
	v.run.IsRetained = true
	err := r.versions.withRun(func() error { return v.publish(r.kill) })
	if errors.Is(err, spool.ErrNameTaken) {
		return fmt.Errorf("%w by %s, which serves as the inbox: %w", errNameTaken, r.cfg.Out, err)
	}
	if err != nil {
		return err
	}
	r.retryUntilDone(out.content.discard)
	out.isComplete = true
	if !r.removeInputOfOutput(in) {
		return nil
	}
	if in.trackingID() != "" {
		out.unprotected = notAnOutbox
		r.chain.follow(out)
	}
	return nil
}

// versionInbox is Config.Out as an inbox, and the runner as its sender. It is safe for concurrent use.
type versionInbox struct {
	open        opener
	reportError func(error)

	mu       sync.Mutex   // guards the other fields, and is held for a whole run
	lastID   spool.ID     // of the last file
	box      *inbox.Inbox // nil between two turns
	place    inboxPlace   // of box
	turnEnd  *time.Timer  // closes box
	nextTurn time.Time    // until then, another runner may take the lock
}

// inboxPlace has the properties for which an inbox was opened.
type inboxPlace struct {
	dev, ino uint64
	fileMode fs.FileMode
}

func newVersionInbox(journal spool.SpoolID, open opener, reportError func(error)) *versionInbox {
	return &versionInbox{open: open, reportError: reportError, lastID: spool.ID{Spool: journal, Epoch: rand.Uint64()}}
}

// withRun calls publish with the mutex held. The inbox may then forget the run's files, because no id is sent twice.
func (vi *versionInbox) withRun(publish func() error) error {
	vi.mu.Lock()
	defer vi.mu.Unlock()
	if err := publish(); err != nil {
		vi.closeLocked() // the next Open recovers from any error
		return err
	}
	vi.box.Settle(vi.lastID.Spool, []spool.Watermark{{Epoch: vi.lastID.Epoch, Seq: vi.lastID.Seq}})
	return nil
}

// openLocked begins a turn, unless the inbox is open for this directory and for files with these permissions.
func (vi *versionInbox) openLocked(ctx context.Context, root disk.Dir, fileMode fs.FileMode) error {
	st, err := root.Self()
	if err != nil {
		return err
	}
	place := inboxPlace{dev: st.Dev, ino: st.Ino, fileMode: fileMode}
	if vi.box != nil && vi.place == place {
		return nil
	}
	vi.closeLocked()
	await.Sleep(ctx, time.Until(vi.nextTurn))
	vi.box, err = openWhenUnlocked(ctx, inbox.Config{Dir: root.Path(), Tree: true, FileMode: fileMode, OpenDir: vi.open})
	if err != nil {
		return err
	}
	vi.place = place
	vi.turnEnd = time.AfterFunc(lockTurn, vi.close)
	return nil
}

// beginLocked gives a file the next id, and begins its upload.
func (vi *versionInbox) beginLocked(a spool.Arrival) (spool.Staging, error) {
	vi.lastID.Seq++
	a.Key = vi.lastID.String()
	return vi.box.Begin(a)
}

// close ends the turn, if there is one.
func (vi *versionInbox) close() {
	vi.mu.Lock()
	defer vi.mu.Unlock()
	vi.closeLocked()
}

func (vi *versionInbox) closeLocked() {
	if vi.box == nil {
		return
	}
	vi.turnEnd.Stop()
	if err := vi.box.Close(); err != nil { // each run was durable before its input was removed
		vi.reportError(err)
	}
	vi.box = nil
	vi.nextTurn = time.Now().Add(2 * lockPoll)
}

// versionOffer copies the files of one run into the inbox, within versionInbox.withRun.
type versionOffer struct {
	to                  *versionInbox
	out                 *output
	run                 spool.Run
	isPossibleDuplicate bool

	offered int
	pending []spool.Staging // copied, but not published
}

func (v *versionOffer) publish(ctx context.Context) error {
	defer func() {
		for _, s := range v.pending {
			_ = s.Drop() // the inbox removes what remains when it is opened again
		}
	}()
	offer := func(dir disk.Dir, name, target string) error {
		f, err := dir.Open(name)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }() // opened for reading
		if v.offered == 0 {              // all files get the permissions of the first
			if err := v.to.openLocked(ctx, v.out.outbox.Root, f.Opened().Mode&0o666); err != nil {
				return err
			}
		}
		return v.offer(f, target)
	}
	results, hasResults := v.out.content.(*results)
	if !hasResults {
		return offer(v.out.outbox.Stage, v.out.names.part, v.out.targetPath())
	}
	return results.walk(resultVisitor{file: func(dir disk.Dir, name, result string) error {
		return offer(dir, name, results.targetOf(result))
	}})
}

// offer copies one file. The last file of the run publishes all of them.
func (v *versionOffer) offer(f disk.File, target string) error {
	v.offered++
	run := v.run
	run.IsLast = v.offered == run.Results
	name := v.out.statement.intended(target)
	run.Name = spool.SumOfName(name)
	if run.IsLast || len(v.pending) == versionsPerGroup {
		if err := v.flush(); err != nil {
			return err
		}
	}
	st := f.Opened()
	s, err := v.to.beginLocked(spool.Arrival{
		Name:              name,
		Executable:        st.Mode&0o100 != 0,
		Size:              st.Size,
		MTime:             cmp.Or(v.out.keptTime, st.MTime),
		Run:               &run,
		PossibleDuplicate: v.isPossibleDuplicate,
	})
	if err != nil {
		return err
	}
	v.pending = append(v.pending, s)
	if _, err := io.Copy(s, f); err != nil || !run.IsLast {
		return err
	}
	return v.flush()
}

func (v *versionOffer) flush() error {
	outcomes := v.to.box.PublishAll(v.pending)
	v.pending = nil
	for _, outcome := range outcomes {
		if outcome.Err != nil {
			return outcome.Err
		}
		v.out.published.add(outcome.Receipt.Name, outcome.Receipt.Name)
	}
	return nil
}

func openWhenUnlocked(ctx context.Context, cfg inbox.Config) (*inbox.Inbox, error) {
	for began := time.Now(); ; {
		box, err := inbox.Open(ctx, cfg)
		if !errors.Is(err, spool.ErrLocked) || time.Since(began) > lockPatience {
			return box, err
		}
		if !await.Sleep(ctx, lockPoll) {
			return nil, err
		}
	}
}
