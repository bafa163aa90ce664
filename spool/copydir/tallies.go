package copydir

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// The tallies reveal an inbox that has returned to a snapshot; see "Refills" in DESIGN.md.
//
// The inbox compares the sender's tally with its own before it counts, in the transaction of the new files. Neither later
// files nor a lost response can therefore hide the gap. Watermarks would not do, because the next delivery raises them past
// the lost files. Each outbox has its own tally, so other senders cannot hide the gap either. An id for each start of the
// inbox would miss a snapshot that includes the memory.
//
// The count of rollbacks continues from the sender's count, so a second return to the same snapshot counts too. The inbox
// states only durable tallies, so a kill or a power cut starts no refill, and a query writes nothing. If the sender is
// killed, its first query restores any unsaved tally.

const (
	talliesName     = "tallies"
	talliesFormat   = 1
	maxTalliesBytes = 16 << 20
	// savePause is the shortest time between two writes of the tallies, so that the receipts of a broadcast share a write.
	savePause = time.Second
)

// Tallies stores what each inbox that replaces files has confirmed to an outbox. It is not a part of the log, because
// deliveries begin before the log is loaded, and continue while the copied directory hangs. Safe for concurrent use.
type Tallies struct {
	outbox  spool.SpoolID
	dir     disk.Dir // of the outbox
	log     *slog.Logger
	unsaved chan struct{} // capacity 1
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu         sync.Mutex
	confirmed  map[string]spool.Tally // by collector id
	rolledBack chan struct{}          // closed and replaced at each rollback
}

type storedTallies struct {
	Format  int                    `json:"format"`
	Outbox  string                 `json:"outbox"`
	Inboxes map[string]spool.Tally `json:"inboxes"`
}

// OpenTallies loads the tallies of the outbox in dir, and takes ownership of dir. Unreadable tallies only cause a warning,
// because the next response of each inbox replaces them.
func OpenTallies(dir disk.Dir, outbox spool.SpoolID, log *slog.Logger) *Tallies {
	ctx, cancel := context.WithCancel(context.Background())
	t := &Tallies{
		outbox:     outbox,
		dir:        dir,
		log:        log,
		unsaved:    make(chan struct{}, 1),
		cancel:     cancel,
		confirmed:  map[string]spool.Tally{},
		rolledBack: make(chan struct{}),
	}
	if err := t.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read what the inboxes have confirmed", "err", err, "remedy", "if an inbox has just returned to a snapshot, resend its files")
	}
	t.wg.Go(func() { t.saveLoop(ctx) })
	return t
}

// Outbox returns the id of the outbox.
func (t *Tallies) Outbox() spool.SpoolID { return t.outbox }

// Confirmed returns the highest tally that a collector has stated.
func (t *Tallies) Confirmed(collector string) spool.Tally {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.confirmed[collector]
}

// Record raises the tally of a collector. The tally is saved in the background.
func (t *Tallies) Record(collector string, tally spool.Tally) {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous := t.confirmed[collector]
	if !previous.IsBehind(tally) {
		return
	}
	t.confirmed[collector] = tally
	await.Signal(t.unsaved)
	if tally.Rollbacks > previous.Rollbacks {
		close(t.rolledBack)
		t.rolledBack = make(chan struct{})
	}
}

// AwaitRollback returns when a collector has had more than the known number of rollbacks, or ctx ends.
func (t *Tallies) AwaitRollback(ctx context.Context, collector string, known int64) {
	for ctx.Err() == nil {
		t.mu.Lock()
		next := t.rolledBack
		t.mu.Unlock()
		if t.Confirmed(collector).Rollbacks > known {
			return
		}
		select {
		case <-next:
		case <-ctx.Done():
		}
	}
}

// Close saves the tallies if they have changed. It is idempotent.
func (t *Tallies) Close() {
	t.cancel()
	t.wg.Wait()
}

func (t *Tallies) saveLoop(ctx context.Context) {
	defer func() { _ = t.dir.Close() }() // each write was synced
	var isFailing bool
	for isLast := false; !isLast; {
		select {
		case <-t.unsaved:
		case <-ctx.Done():
			if len(t.unsaved) == 0 {
				return
			}
		}
		isLast = ctx.Err() != nil
		err := t.save()
		if err != nil && !isFailing {
			t.log.Warn("cannot save what the inboxes have confirmed, will retry", "err", err, "remedy", "check the disk of the outbox")
		}
		isFailing = err != nil
		pause := savePause
		if isFailing {
			await.Signal(t.unsaved)
			pause = retry.Work.Limit()
		}
		await.Sleep(ctx, pause)
	}
}

func (t *Tallies) load() error {
	state, err := t.dir.Sub(stateName, false)
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // it was only read
	text, err := disk.ReadSmall(state, talliesName, maxTalliesBytes)
	if err != nil {
		return err
	}
	var stored storedTallies
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	if stored.Format != talliesFormat {
		return errors.New("the file was written by a newer version")
	}
	if stored.Outbox == t.outbox.String() { // the inboxes count from zero for a new outbox
		maps.Copy(t.confirmed, stored.Inboxes)
	}
	return nil
}

func (t *Tallies) save() error {
	t.mu.Lock()
	stored := storedTallies{Format: talliesFormat, Outbox: t.outbox.String(), Inboxes: maps.Clone(t.confirmed)}
	t.mu.Unlock()
	text, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	state, err := connector.DurableSub(t.dir, stateName)
	if err != nil {
		return err
	}
	return errors.Join(disk.ReplaceFile(state, talliesName, text, 0o640), state.Close())
}
