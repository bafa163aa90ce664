package outbox

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// The link count of a marker is the number of queues that need its file. A copy of the outbox that
// does not preserve hard links, such as rsync -a, resets every count to 1, and the first delivery
// would then remove a file that other queues need. Open detects and repairs this.

const (
	// linksName is the directory in .relay that holds the witness: one symbolic link with two
	// names. A copy that separates the markers also separates these names.
	linksName = "links"
	// relinkName is a temporary directory in .relay. During a repair it holds one new marker per shared file.
	relinkName = "relink"
)

// checkMarkers makes sure that the link counts of all markers are correct. It reads the queues only
// if the witness is broken or missing. An interrupted repair is repeated by the next Open, because
// the witness is written last.
func (o *Outbox) checkMarkers() error {
	if o.counts.shared.Load() > 0 && !o.hasWitness() {
		if err := o.removeWitness(); err != nil {
			return err
		}
		orphans, err := o.repairMarkers()
		if err != nil {
			return fmt.Errorf("restore the hard links between the queues of a copied outbox: %w", err)
		}
		if orphans > 0 {
			return nil // without a witness, the next Open reports them again
		}
	}
	err := errors.Join(o.clearDir(relinkName), o.writeWitness())
	o.lacksLinks = disk.IsUnsupported(err) || err == nil && !o.hasWitness()
	if err != nil {
		o.log.Debug("cannot write the hard link witness, so the next start checks all markers", "err", err)
	}
	return nil
}

func (o *Outbox) hasWitness() bool {
	d, err := o.dirs.relay.Sub(linksName, false)
	if err != nil {
		return false
	}
	defer func() { _ = d.Close() }()
	names, linked := 0, 0
	err = disk.Each(d, func(e disk.Entry) error {
		st, err := d.Stat(e.Name)
		if names++; st.Links == 2 {
			linked++
		}
		return err
	})
	return err == nil && names == 2 && linked == 2
}

// removeWitness removes the witness durably, so that it cannot vouch for a half-finished repair.
func (o *Outbox) removeWitness() error {
	if err := o.clearDir(linksName); err != nil {
		return err
	}
	return o.dirs.relay.Sync()
}

// writeWitness replaces the witness. Its names change with every run, so that a copy onto an older
// state of the outbox cannot leave the old witness in place unnoticed. It needs no sync: losing it
// only causes a check.
func (o *Outbox) writeWitness() error {
	d, err := o.dirs.relay.Sub(linksName, true)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	if err := removeEntries(d); err != nil {
		return err
	}
	name := fmt.Sprintf("%016x", o.ids.epoch)
	if err := d.Symlink("../"+spoolIDName, name+"-1"); err != nil {
		return err
	}
	return d.Link(name+"-1", d, name+"-2")
}

// repairMarkers relinks the markers unless their link counts are correct. It returns the number of
// shared files that have no marker at all.
func (o *Outbox) repairMarkers() (orphans int, err error) {
	if err := o.clearDir(relinkName); err != nil {
		return 0, err
	}
	if correct, err := o.linkCountsAreCorrect(); correct || err != nil {
		return 0, err
	}
	d, err := o.dirs.relay.Sub(relinkName, true)
	if err != nil {
		return 0, err
	}
	defer func() { _ = d.Close() }()
	markers := 0
	err = o.eachMarker(func(q *Queue, name, body string) error {
		markers++
		return o.relink(d, q, name, body)
	})
	if err != nil {
		return 0, err
	}
	if orphans, err = o.reportOrphans(d); err != nil {
		return 0, err
	}
	if err := errors.Join(syncQueues(o.markerQueues()), removeEntries(d), d.Sync()); err != nil {
		return 0, err
	}
	if markers > 0 {
		o.log.Warn("restored the hard links between queues, which were lost when the outbox was copied", "markers", markers)
	}
	return orphans, nil
}

// linkCountsAreCorrect reports whether each shared file has as many markers as their link count
// says. It changes nothing and uses constant memory: each file gets a random weight, and each
// marker contributes that weight divided by its link count. The totals agree if the counts are correct.
func (o *Outbox) linkCountsAreCorrect() (bool, error) {
	seed := maphash.MakeSeed()
	weight := func(body string) uint64 { return maphash.String(seed, body)>>32 + 1 }
	var total uint64
	byLinks := map[uint64]uint64{}
	err := o.eachMarkedBody(func(body string) error {
		total += weight(body)
		return nil
	})
	if err != nil {
		return false, err
	}
	err = o.eachMarker(func(q *Queue, name, body string) error {
		st, err := q.dir.Stat(name)
		byLinks[max(1, st.Links)] += weight(body)
		return err
	})
	for links, sum := range byLinks {
		if sum%links != 0 {
			return false, err
		}
		total -= sum / links
	}
	return total == 0, err
}

// relink replaces a marker with a hard link to the new marker of its file in d. It creates new
// markers because the node may not own the copied ones, and then may not link them.
func (o *Outbox) relink(d disk.Dir, q *Queue, name, body string) error {
	const next = "next"
	err := d.Symlink(bodyPrefix+body, body)
	first := err == nil
	if !first && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err = d.Link(body, d, next); err == nil {
		var st disk.Stat
		if st, err = d.Stat(next); err == nil && st.Links < 2 {
			err = errors.ErrUnsupported // links are not counted
		}
	}
	switch {
	case err == nil:
		err = d.Rename(next, q.dir.Dir, name)
	case !disk.IsUnsupported(err):
	case first:
		err = nil // it becomes the only marker
	default:
		err = o.copyInto(q, body, name)
	}
	// A rename does nothing if the directory scan returned the marker a second time.
	return errors.Join(err, disk.RemoveIfExists(d, next))
}

// reportOrphans reports the shared files that have no new marker in d. Their names and recipients
// are unknown, so they stay where they are.
func (o *Outbox) reportOrphans(d disk.Dir) (orphans int, err error) {
	err = o.eachMarkedBody(func(body string) error {
		_, err := d.Stat(body)
		if errors.Is(err, fs.ErrNotExist) {
			orphans++
			o.registry.orphans.N, o.registry.orphans.Sample = orphans, relayName+"/"+sharedName+"/"+body
		}
		return ignoreNotExist(err)
	})
	if orphans > 0 {
		o.log.Error("shared files are in no queue, probably because the outbox was copied without its symbolic links",
			"dir", o.dirs.shared.Path(), "files", orphans, "remedy", intake.Remedy(intake.Orphaned, true))
	}
	return orphans, err
}

// eachMarkedBody visits the files in shared/ that need a marker. A file with a copy plan needs none.
func (o *Outbox) eachMarkedBody(visit func(body string) error) error {
	return disk.Each(o.dirs.shared, func(e disk.Entry) error {
		if !isBody(e.Name) {
			return nil
		}
		if o.claiming.needsCopies {
			if _, err := o.dirs.shared.Stat(e.Name + planSuffix); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return visit(e.Name)
	})
}

// markerQueues returns the queues and the directories of dead letters.
func (o *Outbox) markerQueues() []*Queue { return append(o.Queues(), o.registry.openDeadQueues()...) }

// eachMarker visits the markers whose files exist.
func (o *Outbox) eachMarker(visit func(q *Queue, name, body string) error) error {
	for _, q := range o.markerQueues() {
		err := disk.Each(q.dir, func(e disk.Entry) error {
			if w, ok := parseEntry(e); !ok || !w.shared {
				return nil
			}
			body, err := q.bodyOf(e.Name)
			if err == nil {
				_, err = o.dirs.shared.Stat(body)
			}
			if err == nil {
				return visit(q, e.Name, body)
			}
			if errors.Is(err, errInvalidMarker) {
				return nil // its delivery reports the error
			}
			return ignoreNotExist(err)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// clearDir removes a directory in .relay with its entries, if it exists.
func (o *Outbox) clearDir(name string) error {
	d, err := o.dirs.relay.Sub(name, false)
	if err != nil {
		return ignoreNotExist(err)
	}
	if err := errors.Join(removeEntries(d), d.Close()); err != nil {
		return err
	}
	return o.dirs.relay.RemoveSub(name)
}

func removeEntries(d disk.Dir) error {
	return disk.Each(d, func(e disk.Entry) error { return disk.RemoveIfExists(d, e.Name) })
}
