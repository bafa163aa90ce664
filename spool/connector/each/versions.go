package each

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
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
	// The inbox is open only for one run, because several runners may share the directory.
	lockPoll     = 20 * time.Millisecond
	lockPatience = 10 * time.Minute
)

// errNameTaken is returned for a run that may not replace a file in Config.Out.
var errNameTaken = errors.New("the run is rejected")

// isVersion reports whether publishVersion applies. An ordered runner passes on every version.
func (o *output) isVersion() bool {
	if !o.statement.run.IsCopied || o.ordered || o.isInNodeOutbox() {
		return false
	}
	_, err := o.outbox.Root.Stat(nodeNamePath)
	return errors.Is(err, fs.ErrNotExist) && inbox.CheckFileSystem(o.outbox.Root.Path()) == nil
}

// publishVersion is like publishOutput for an output whose isVersion is true. The caller removes the input.
func (r *runner) publishVersion(in *input, out *output) error {
	r.placing.Lock()
	defer r.placing.Unlock()
	v := versionOffer{out: out, run: out.statement.run, id: spool.ID{Spool: r.store.id, Epoch: rand.Uint64()}}
	v.run.Results = 1
	if results, hasResults := out.content.(*results); hasResults {
		v.run.Results = results.collected.files
	}
	v.run.Spread = spool.SpreadOne // a second run of the job is a repeat, even if it differs
	v.run.IsRetained = true
	err := v.publish(r.kill, r.cfg.seams.open)
	if errors.Is(err, spool.ErrNameTaken) {
		return fmt.Errorf("%w by %s, which serves as the inbox: %w", errNameTaken, r.cfg.Out, err)
	}
	if err != nil {
		return err
	}
	r.retryUntilDone(out.content.discard)
	out.isComplete = true
	if in.trackingID() != "" {
		out.unprotected = notAnOutbox
		r.chain.follow(out)
	}
	return nil
}

// versionOffer copies the files of one run into an inbox.
type versionOffer struct {
	out *output
	run spool.Run
	id  spool.ID // of the last file; its seq counts the files

	box     *inbox.Inbox    // opened for the first file, whose permissions all files get
	pending []spool.Staging // copied, but not published
}

func (v *versionOffer) publish(ctx context.Context, open opener) (err error) {
	defer func() {
		for _, s := range v.pending {
			_ = s.Drop() // the inbox removes what remains when it is opened again
		}
		if v.box != nil {
			err = errors.Join(err, v.box.Close())
		}
	}()
	offer := func(dir disk.Dir, name, target string) error {
		f, err := dir.Open(name)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }() // opened for reading
		if v.box == nil {
			cfg := inbox.Config{Dir: v.out.outbox.Root.Path(), Tree: true, FileMode: f.Opened().Mode & 0o666, OpenDir: open}
			if v.box, err = openWhenUnlocked(ctx, cfg); err != nil {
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
	v.id.Seq++
	run := v.run
	run.IsLast = v.id.Seq == uint64(run.Results)
	name := v.out.statement.intended(target)
	run.Name = spool.SumOfName(name)
	if run.IsLast || len(v.pending) == versionsPerGroup {
		if err := v.flush(); err != nil {
			return err
		}
	}
	st := f.Opened()
	s, err := v.box.Begin(spool.Arrival{
		Key:        v.id.String(),
		Name:       name,
		Executable: st.Mode&0o100 != 0,
		Size:       st.Size,
		MTime:      cmp.Or(v.out.keptTime, st.MTime),
		Run:        &run,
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
	outcomes := v.box.PublishAll(v.pending)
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
