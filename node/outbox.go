package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// uploaderRole sends the files of one outbox: the outbox, the uploader, and
// the connections to collectors.
type uploaderRole struct {
	cfg      config.Uploader
	name     string // display name; the configured name, with a suffix for a former outbox
	outbox   *outbox.Outbox
	uploader *delivery.Uploader
	sender   *transfer.Sender
	rated    *delivery.Rated // nil without a rate limit
	log      *slog.Logger
	monitor  *disk.Monitor
	check    diskTask
	removed  time.Time              // when its directories were first found missing; used only by placeLoop
	moved    time.Time              // when it became a former outbox
	former   bool                   // another directory is at the path, and this one is being drained
	away     atomic.Pointer[string] // why the outbox is not at its path; nil while it is
	seen     atomic.Pointer[room]   // free space of its disk; nil before the first sample
	swept    atomic.Uint64          // files that were removed from the archive
	unswept  atomic.Pointer[string] // why the last sweep failed; nil if it succeeded
}

// open opens an outbox and starts to empty it.
func (o *outboxes) open(ctx context.Context, c config.Uploader) (*uploaderRole, error) {
	log := o.log.With("component", "uploader", "outbox", c.Name)
	monitor := new(disk.Monitor)
	ob, err := outbox.Open(ctx, outbox.Config{
		OpenDir: monitor.Wrap(disk.Open),
		Dir:     c.Spool, Archive: c.Archive, MaxAge: c.MaxAge, Logger: log,
		Config: intake.Config{
			Ready: intake.Readiness(c.Ready), Settle: c.Settle, SettleUnseen: c.SettleUnseen(),
			Subdirectories: c.Subdirectories, Ignore: c.Ignore, Watch: c.Watch, Scheduled: !c.Watch, Moved: o.signal,
		},
	})
	if err != nil {
		return nil, fmt.Errorf("uploader %s: %w", c.Name, err)
	}
	s := transfer.NewSender(o.nodeID, c.MaxConn, o.access)
	var rated *delivery.Rated
	send, maxConn := delivery.Sender(s), c.MaxConn
	if c.Rate > 0 {
		rated = delivery.NewRated(s, c.Rate)
		send, maxConn = rated, delivery.RatedConns(c.Rate, c.MaxConn)
	}
	table, _ := o.network.Table()
	own := o.common
	own.MaxConn, own.Window, own.MaxAge, own.Spool, own.Logger = maxConn, c.Window, c.MaxAge, c.Name, log
	u := delivery.Open(own, ob, send, o.routesOf(c, table))
	r := &uploaderRole{cfg: c, name: c.Name, outbox: ob, uploader: u, sender: s, rated: rated, log: log, monitor: monitor}
	o.recordMounts(r)
	r.look()
	return r, nil
}

// look samples the free space of the disk.
func (r *uploaderRole) look() {
	there := roomAt(r.path())
	r.seen.Store(&there)
}

// room returns the last sample of the free space.
func (r *uploaderRole) room() room {
	if seen := r.seen.Load(); seen != nil {
		return *seen
	}
	return room{}
}

// routesOf builds the routes of an outbox.
func (o *outboxes) routesOf(c config.Uploader, table fsm.Table) delivery.Routes {
	return delivery.Routes{Rules: outboxRules{c.Nexthop, c.Name}, Filter: c.Filter, Final: c.FinalNames, Table: table, Paused: o.pauses.of(c.Name)}
}

// outboxRules binds the routing rules to one outbox.
type outboxRules struct {
	rules  routing.Rules
	outbox string
}

// Clusters implements delivery.Rules.
func (r outboxRules) Clusters(name string, size int64) ([]fsm.ClusterName, string) {
	d := r.rules.Route(routing.FileFacts{Name: name, Size: size, Outbox: r.outbox})
	return d.Clusters, d.Reason
}

// Named implements delivery.Rules.
func (r outboxRules) Named() []fsm.ClusterName { return r.rules.Clusters() }

// setAway records why the outbox is not at its path and logs any change. A nil err clears the state.
func (r *uploaderRole) setAway(err error) {
	switch was := r.away.Load(); {
	case err == nil && was != nil:
		r.away.Store(nil)
		r.log.Debug("outbox is at its path again")
	case err != nil && (was == nil || *was != err.Error()):
		why := err.Error()
		r.away.Store(&why)
		r.log.Debug("no files are taken from the outbox", "err", err)
	}
}

// trouble returns why files cannot be claimed from the outbox, or "" if they can.
func (r *uploaderRole) trouble() string {
	if why := r.away.Load(); why != nil {
		return *why
	}
	return r.uploader.Trouble()
}

// Close stops sending and closes the outbox. Claimed files stay queued for the next start. It logs
// an error if queued files were removed together with their queues.
func (r *uploaderRole) Close(ctx context.Context) error {
	return unlessStalled(r.monitor, func() error { return r.close(ctx) })
}

func (r *uploaderRole) close(ctx context.Context) error {
	err := r.uploader.Close(ctx)
	r.sender.Close()
	if n := r.outbox.Removed(); n > 0 {
		r.log.Error("files that waited were removed with their queues", "deliveries", n)
	}
	return errors.Join(err, r.outbox.Close())
}

// report returns the outbox's entry for GET /v1/spools.
func (r *uploaderRole) report() httpapi.Spool {
	st := r.outbox.Stats()
	targets, sending := r.uploader.Report()
	counts := r.uploader.Counts()
	counts.Swept = r.swept.Load()
	inFlight := min(sending, st.Claimed) // one file may be in flight to several collectors
	out := httpapi.Spool{
		Name: r.name, Kind: httpapi.KindOutbox, Path: r.path(),
		Queued: st.Ahead + max(0, st.Claimed-inFlight), InFlight: inFlight, Dead: st.Dead, Notes: st.Fallbacks,
		State:   r.trouble(),
		Waiting: countsOf(st.Waiting, false), Rejected: countsOf(st.Rejected, true), Targets: targets,
		Outbox: &counts, Disk: r.room().disk,
	}
	if r.rated != nil && r.rated.Holds() {
		counts.HeldByRate = true
		out.Notes = append(slices.Clone(out.Notes), fmt.Sprintf("held by rate: %g MB/s, all that the outbox sends together", float64(r.cfg.Rate)/1e6))
	}
	if !st.Oldest.IsZero() {
		out.OldestS = max(0, time.Since(st.Oldest).Seconds())
	}
	return out
}

func countsOf(m map[string]intake.Count, rejected bool) []httpapi.Waiting {
	var out []httpapi.Waiting
	for _, reason := range slices.Sorted(maps.Keys(m)) {
		out = append(out, judgedFiles(reason, m[reason], rejected))
	}
	return out
}

// troubles returns the problems of an outbox and its queues.
func (r *uploaderRole) troubles(s httpapi.Spool) []trouble {
	ts := outboxTroubles(s, r.outbox.Stats().Full, r.uploader.Queues(s.Name))
	if lack := r.room().lack; lack != "" {
		ts = append(ts, trouble{kind: string(httpapi.KindOutbox), name: s.Name, cause: s.Name + ": room", status: httpapi.StatusWaiting,
			reason: "its disk is full, so programs may fail to write files there: " + lack,
			remedy: "files still leave it; if that does not help, make room on the disk of " + s.Path})
	}
	if why := r.unswept.Load(); why != nil {
		ts = append(ts, trouble{kind: string(httpapi.KindOutbox), name: s.Name, cause: s.Name + ": archive", status: httpapi.StatusStuck,
			reason: "old files can't be removed from its archive: " + *why,
			remedy: fmt.Sprintf("mend what the reason says, or see that the node's user may remove files from %s and that its disk works", r.cfg.Archive)})
	}
	return ts
}

func outboxTroubles(s httpapi.Spool, full bool, queues []httpapi.Queue) (ts []trouble) {
	add := func(t trouble) {
		t.kind, t.name, t.cause = string(httpapi.KindOutbox), s.Name, s.Name+": "+cmp.Or(t.cause, t.reason)
		ts = append(ts, t)
	}
	if s.State != "" {
		add(trouble{status: httpapi.StatusStuck, reason: s.State, files: s.Queued, oldest: age(s.OldestS), cause: "take",
			remedy: fmt.Sprintf("see that %s is there, that its disk works and has room, and that the node's user may write there", s.Path)})
	}
	if full {
		add(trouble{status: httpapi.StatusStuck, reason: "the disk is full, and so is what was kept for the first files to leave it",
			files: s.Queued, oldest: age(s.OldestS), remedy: "make room on the disk of " + s.Path})
	}
	for _, w := range slices.Concat(s.Rejected, s.Waiting) {
		if w.Status == httpapi.StatusOK {
			continue
		}
		t := trouble{cause: w.Reason, status: w.Status, reason: w.Reason, remedy: w.Remedy, files: w.Files}
		if w.Sample != "" {
			t.reason += ", e.g. " + w.Sample
		}
		if w.Since != nil {
			t.since, t.oldest = *w.Since, time.Since(*w.Since)
		}
		add(t)
	}
	for _, q := range queues {
		if q.Status == httpapi.StatusOK || q.Files == 0 && !q.AtLeast {
			continue
		}
		t := trouble{kind: "queue", name: q.Queue, cause: q.Remedy, status: q.Status, reason: q.Reason, remedy: q.Remedy, files: q.Files, oldest: age(q.OldestS)}
		if q.Since != nil {
			t.since = *q.Since
		}
		ts = append(ts, t)
	}
	if s.Dead > 0 { // dead letters are undelivered and are not retried automatically
		add(trouble{status: httpapi.StatusStuck, reason: "files were set aside", files: s.Dead,
			remedy: "`bucket-relay dead ls` says why; `dead retry` sends them again, `dead rm` gives them up"})
	}
	return ts
}

// intendedReasons are the reasons of files that the configuration leaves in the outbox on purpose.
var intendedReasons = []string{delivery.ReasonFilter, routing.ReasonNoCluster, intake.Ignored}

// meantToStay counts the files that have one of the intendedReasons.
func meantToStay(st outbox.Stats) (n int) {
	for _, reason := range intendedReasons {
		n += st.Waiting[reason].N
	}
	return n
}

// judgedFiles returns the status and the remedy for the files that stay in an outbox for one reason.
func judgedFiles(reason string, c intake.Count, rejected bool) httpapi.Waiting {
	w := httpapi.Waiting{Reason: reason, Files: c.N, Sample: c.Sample, Status: httpapi.StatusOK, Since: known(c.Oldest)}
	remedy := intake.Remedy(reason, rejected)
	switch {
	case slices.Contains(intendedReasons, reason), reason == intake.Scheduled:
	case remedy != "":
		w.Status, w.Remedy = httpapi.StatusStuck, remedy
	case w.Since != nil && time.Since(*w.Since) >= writingTime:
		w.Status, w.Remedy = httpapi.StatusWaiting, "if this lasts, check the program that writes them"
	}
	return w
}

// writingTime is how long a file may rest unfinished before it counts as waiting.
const writingTime = time.Minute

func age(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

const (
	// sweepPause is the interval between sweeps of the archives.
	sweepPause = time.Hour
	// sweepSoon is the delay after a failed sweep, and after the start, when the clock may still be
	// wrong.
	sweepSoon = 10 * time.Minute
)

// sweepLoop removes expired files from the archives.
func (o *outboxes) sweepLoop() {
	timer := time.NewTimer(sweepSoon)
	defer timer.Stop()
	for {
		select {
		case <-o.life.Done():
			return
		case <-timer.C:
		}
		if o.sweep() {
			timer.Reset(sweepPause)
		} else {
			timer.Reset(sweepSoon)
		}
	}
}

// sweep sweeps each archive once, even if outboxes share it, and reports whether all sweeps
// succeeded.
func (o *outboxes) sweep() (all bool) {
	all = true
	type place struct {
		path string
		deep bool
	}
	done := map[place]bool{}
	for _, r := range o.all() {
		if at := (place{r.cfg.Archive, r.cfg.Subdirectories}); r.cfg.Keep > 0 && !r.former && !done[at] {
			done[at] = true
			all = r.sweep(o.life) && all
		}
	}
	return all
}

func (r *uploaderRole) sweep(ctx context.Context) bool {
	files, err := r.outbox.SweepArchive(ctx, time.Now().Add(-r.cfg.Keep))
	r.swept.Add(uint64(files))
	if files > 0 {
		r.log.Info("old files were removed from the archive", "path", r.cfg.Archive, "files", files)
	}
	if err == nil {
		r.unswept.Store(nil)
	} else if ctx.Err() == nil && !errors.Is(err, spool.ErrClosed) { // otherwise the outbox was closed, reconfigured or removed
		why := strings.ReplaceAll(err.Error(), "\n", "; ")
		r.unswept.Store(&why)
	}
	return err == nil
}
