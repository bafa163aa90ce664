package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Format version 1, which bucket-relay 0.2.0 wrote, had no queues. It has this layout below .relay:
//
//	claimed/<id>.<name>                a claim
//	claimed/@<collector>/<id>.<name>   a claim that is bound to a collector
//	dead/<id>.<name>                   a dead letter; see convert_dead.go
//
// Releases 0.3.0 to 0.12.0 renamed claimed/ to old/, put a text file in its place, and emptied old/ while they ran. They
// may have left any part of it, and queue links or a copy plan for a file that is still there.
//
// Open converts these files before it loads the queues:
//
//	V1 remove what an interrupted conversion has left of the files, and sync the queues
//	V2 sync the old directories, and remove the .done records of the claims
//	V3 write the reasons of dead letters, and the queue links or copies of files with several queues
//	V4 sync the queues
//	V5 rename each file into its queue or into shared/, and sync
//	V6 remove the old reasons and the empty directories
//
// Only V5 converts a file, so the next Open starts again with the files that a crash has left. A claim keeps its id, and a
// collector that has the file therefore responds with its earlier receipt.
const (
	claimedName = "claimed"
	oldName     = "old"
)

// OldFile is a claim or a dead letter of format version 1, which did not store a file's cluster.
type OldFile struct {
	ID   spool.ID
	Name string
	Size int64
	// Collectors is empty if the rules alone decide. Otherwise the file is bound to these collectors, or all others have it.
	Collectors []string
}

// OldRoute returns the queues of an old file, or the reason why it has none. It must name a collector in each queue,
// because a file that leaves the unassigned queue gets a new id.
type OldRoute func(OldFile) ([]intake.Recipient, intake.Reason)

// oldEntry is an old file during and after the conversion.
type oldEntry struct {
	OldFile
	dir    []string // the path of its directory below .relay
	entry  string   // its name in that directory
	reason *Reason  // nil for a claim

	to     []intake.Recipient
	isLink bool          // V3 has created queue links
	why    intake.Reason // why it stays, if to is empty
	isFull bool          // it stays because the disk is full
}

// queuedID returns the file's id in the queue of a recipient. A dead letter is never sent under its id, so it gets an id that
// can hold fixedBit.
func (e *oldEntry) queuedID(to intake.Recipient) spool.ID {
	id := e.ID
	if e.reason != nil && id.Seq < firstSeq {
		id.Seq = firstSeq + 2*id.Seq
	}
	id.Seq = keyOf(id.Epoch, id.Seq).seq
	if to.Fixed {
		id = withFixedBit(id)
	}
	return id
}

func (e *oldEntry) sharedID() spool.ID { return e.queuedID(intake.Recipient{}) }

// unconverted holds the old files that Open has left in place. It does not change afterwards.
type unconverted struct {
	files   []*oldEntry
	waiting map[intake.Reason]intake.Count
}

// CanConvert reports whether route has queues for an old file that had none in Open. The caller should then close and open
// the outbox. CanConvert never waits for the disk.
func (o *Outbox) CanConvert(route OldRoute) bool {
	return slices.ContainsFunc(o.unconverted.files, func(e *oldEntry) bool {
		to, _ := e.route(route)
		return len(to) > 0 && !e.isFull
	})
}

// convert performs V1 to V6.
func (o *Outbox) convert(ctx context.Context) error {
	c := conversion{
		relay:   o.dirs.relay,
		queues:  o.queues,
		dead:    o.dead.dirs,
		bodies:  o.bodies,
		reserve: &o.reserve,
		spool:   o.id,
		opened:  map[string]disk.Dir{},
	}
	defer c.close()
	if err := c.run(ctx, o.cfg.RouteOld); err != nil {
		return fmt.Errorf("convert the files that version 0.2.0 has stored: %w", err)
	}
	o.unconverted.waiting = map[intake.Reason]intake.Count{}
	for _, e := range c.files {
		if len(e.to) > 0 {
			continue
		}
		o.unconverted.files = append(o.unconverted.files, e)
		why := e.waitReason()
		o.unconverted.waiting[why] = o.unconverted.waiting[why].Plus(intake.Count{N: 1, Sample: e.Name})
		o.ids.keepOpen(e.ID.Epoch)
	}
	if left := len(o.unconverted.files); len(c.files) > 0 {
		o.log.Info("converted the files that version 0.2.0 has stored", "files", len(c.files)-left, "left", left)
	}
	return nil
}

// waitReason returns the reason of a file that stays. Such a file never stays on purpose, so the reason has a remedy.
func (e *oldEntry) waitReason() intake.Reason {
	kind := " (claimed)"
	if e.reason != nil {
		kind = " (dead letter)"
	}
	return intake.Reason{
		Code:    cmp.Or(e.why.Code, intake.CodeUnrouted),
		Cluster: e.why.Cluster,
		Text:    cmp.Or(e.why.Text, intake.NoRule.Text) + kind,
		Remedy:  cmp.Or(e.why.Remedy, intake.NoRule.Remedy),
	}
}

// conversion is one pass over the old files. It works on the directories, while nothing else uses the outbox.
type conversion struct {
	relay        disk.Dir
	queues, dead *queueSet
	bodies       *bodyStore
	reserve      *reserve
	spool        spool.SpoolID

	opened    map[string]disk.Dir // by their paths below .relay
	targets   []disk.Dir          // the opened directories of queues and of their dead letters
	claimDirs [][]string          // claimed/, old/ and their subdirectories, parents first
	files     []*oldEntry
}

func (c *conversion) run(ctx context.Context, route OldRoute) error {
	if err := runSteps(ctx, c.removeTextFile, c.finishRetries, c.listClaims, c.listDead); err != nil {
		return err
	}
	if len(c.files) == 0 && len(c.claimDirs) == 0 {
		return nil
	}
	for _, e := range c.files {
		e.to, e.why = e.route(route)
	}
	return runSteps(ctx,
		c.removeRemnants, // V1
		c.syncSources,    // V2
		c.removeDoneRecords,
		func() error { return c.each(ctx, c.prepare) }, // V3
		c.syncTargets, // V4
		func() error { return c.each(ctx, c.move) }, // V5
		c.syncTargets,
		c.syncSources,
		func() error { return c.each(ctx, c.removeOldReason) }, // V6
		c.removeClaimDirs,
	)
}

func (c *conversion) close() {
	for _, d := range c.opened {
		_ = d.Close() // all changes that matter are synced
	}
}

// open returns a directory below .relay.
func (c *conversion) open(names ...string) (disk.Dir, error) {
	if len(names) == 0 {
		return c.relay, nil
	}
	if d := c.opened[path.Join(names...)]; d != nil {
		return d, nil
	}
	parent, err := c.open(names[:len(names)-1]...)
	if err != nil {
		return nil, err
	}
	d, err := parent.Sub(names[len(names)-1], false)
	if err == nil {
		c.opened[path.Join(names...)] = d
	}
	return d, err
}

// target returns the directory of a queue, or of its dead letters, and creates it if necessary.
func (c *conversion) target(e *oldEntry, queue string) (disk.Dir, error) {
	set := c.queues
	key := path.Join(queuesName, queue)
	if e.reason != nil {
		set = c.dead
		key = path.Join(deadName, queue)
	}
	if d := c.opened[key]; d != nil {
		return d, nil
	}
	d, err := set.openDir(queue, true)
	if err == nil {
		c.opened[key] = d
		c.targets = append(c.targets, d)
	}
	return d, err
}

// each performs a step for the files that have queues. On a full disk a file stays, because the outbox must run in order to
// free space.
func (c *conversion) each(ctx context.Context, step func(e *oldEntry, from disk.Dir) error) error {
	for _, e := range c.files {
		if len(e.to) == 0 {
			continue
		}
		from, err := c.open(e.dir...)
		if err != nil {
			return err
		}
		err = step(e, from)
		if disk.IsFull(err) {
			err = c.abandon(e, err)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", e.Name, err)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// abandon undoes V3 for a file that does not fit on the disk.
func (c *conversion) abandon(e *oldEntry, cause error) error {
	places, _ := c.placesOf(e) // V3 creates nothing until all directories exist
	e.to = nil
	e.isFull = true
	e.why = intake.Unclaimable(cause)
	e.why.Remedy = "free up space on the outbox's disk, and restart the node"
	return removePlaces(places)
}

// removeTextFile removes the file that has taken the place of claimed/.
func (c *conversion) removeTextFile() error {
	st, err := c.relay.Stat(claimedName)
	if err != nil || st.Mode.IsDir() {
		return ignoreNotExist(err)
	}
	return c.relay.Remove(claimedName)
}

func (c *conversion) listClaims() error {
	return errors.Join(c.listClaimsIn(claimedName), c.listClaimsIn(oldName))
}

func (c *conversion) listClaimsIn(names ...string) error {
	d, err := c.open(names...)
	if err != nil {
		return ignoreNotExist(err)
	}
	c.claimDirs = append(c.claimDirs, names)
	return disk.Each(d, func(entry disk.Entry) error {
		collector, isBound := strings.CutPrefix(entry.Name, "@")
		if isBound && len(names) == 1 && entry.Type.IsDir() && validName().MatchString(collector) {
			return c.listClaimsIn(names[0], entry.Name)
		}
		e, err := c.add(d, names, entry)
		if e != nil && len(names) == 2 {
			e.Collectors = []string{names[1][1:]}
		}
		return err
	})
}

// add adds an entry of the directory d to the files. It returns nil if the entry is no old file.
func (c *conversion) add(d disk.Dir, names []string, entry disk.Entry) (*oldEntry, error) {
	epoch, seq, name, ok := spool.CutFileName(entry.Name)
	if !ok || !entry.Type.IsRegular() {
		return nil, nil
	}
	st, err := d.Stat(entry.Name)
	if err != nil {
		return nil, err
	}
	file := OldFile{ID: spool.ID{Spool: c.spool, Epoch: epoch, Seq: seq}, Name: name, Size: st.Size}
	e := &oldEntry{OldFile: file, dir: names, entry: entry.Name}
	c.files = append(c.files, e)
	return e, nil
}

func (c *conversion) syncSources() error {
	for _, names := range append([][]string{{deadName}}, c.claimDirs...) {
		d, err := c.open(names...)
		if err != nil {
			return err
		}
		if err := d.Sync(); err != nil {
			return err
		}
	}
	return nil
}

func (c *conversion) syncTargets() error {
	for _, d := range c.targets {
		if err := d.Sync(); err != nil {
			return err
		}
	}
	return c.bodies.dir.Sync()
}

// removeDoneRecords performs D3 and D4 for the claims, because doneRecords.recover would not find a claim that stays.
func (c *conversion) removeDoneRecords() error {
	done, err := c.open(doneName)
	if err != nil {
		return err
	}
	for _, e := range c.files {
		if err := disk.RemoveIfExists(done, e.entry); err != nil {
			return err
		}
	}
	return done.Sync()
}

// removeClaimDirs removes the directories of claims that are empty.
func (c *conversion) removeClaimDirs() error {
	for _, names := range slices.Backward(c.claimDirs) {
		d, err := c.open(names...)
		if err != nil {
			return err
		}
		delete(c.opened, path.Join(names...))
		if err := d.Close(); err != nil {
			return err
		}
		parent, err := c.open(names[:len(names)-1]...)
		if err != nil {
			return err
		}
		if err := parent.RemoveSub(names[len(names)-1]); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}
