package outbox

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"log/slog"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// The link count of a queue link is the number of queues that need its file. A copy of the outbox that
// does not preserve hard links, such as rsync -a, resets every count to 1, and the first delivery
// would then remove a file that other queues need. Open detects and repairs this.

const (
	// linksName is the directory in .relay that holds the witness: one symbolic link with two
	// names. A copy that separates the queue links also separates these names.
	linksName = "links"
	// relinkName is a temporary directory in .relay. During a repair it holds one new queue link per shared file.
	relinkName = "relink"
)

// linkCheck is one check of the queue links. It runs in Open, when nothing else uses the outbox.
type linkCheck struct {
	relay    disk.Dir
	bodies   *bodyStore
	queues   []*Queue // including the directories of dead letters
	epoch    uint64   // of this run
	hasPlans bool     // some bodies may have a copy plan instead of queue links
	log      *slog.Logger

	result linkState
}

// linkState is the result of a linkCheck.
type linkState struct {
	unsupported bool         // the file system does not support queue links
	orphans     intake.Count // shared files without a queue link
}

// run makes sure that the link counts of all queue links are correct. It reads the queues only
// if the witness is broken or missing. An interrupted repair is repeated by the next Open, because
// the witness is written last.
func (lc *linkCheck) run() error {
	if lc.bodies.count.Load() > 0 && !lc.hasWitness() {
		if err := lc.removeWitness(); err != nil {
			return err
		}
		orphans, err := lc.repairQueueLinks()
		if err != nil {
			return fmt.Errorf("restore the hard links between the queues of a copied outbox: %w", err)
		}
		if orphans > 0 {
			return nil // without a witness, the next Open reports them again
		}
	}
	err := errors.Join(clearDir(lc.relay, relinkName), lc.writeWitness())
	linksAreUncounted := err == nil && !lc.hasWitness()
	lc.result.unsupported = disk.IsUnsupported(err) || linksAreUncounted
	if err != nil {
		lc.log.Debug("cannot write the hard link witness, so the next start checks all queue links", "err", err)
	}
	return nil
}

func (lc *linkCheck) hasWitness() bool {
	d, err := lc.relay.Sub(linksName, false)
	if err != nil {
		return false
	}
	defer func() { _ = d.Close() }()
	names, linked := 0, 0
	err = disk.Each(d, func(e disk.Entry) error {
		st, err := d.Stat(e.Name)
		names++
		if st.Links == 2 {
			linked++
		}
		return err
	})
	return err == nil && names == 2 && linked == 2
}

// removeWitness removes the witness durably, so that it cannot vouch for a half-finished repair.
func (lc *linkCheck) removeWitness() error {
	if err := clearDir(lc.relay, linksName); err != nil {
		return err
	}
	return lc.relay.Sync()
}

// writeWitness replaces the witness. Its names change with every run, so that a copy onto an older
// state of the outbox cannot leave the old witness in place unnoticed. It needs no sync: losing it
// only causes a check.
func (lc *linkCheck) writeWitness() error {
	d, err := lc.relay.Sub(linksName, true)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	if err := removeEntries(d); err != nil {
		return err
	}
	name := fmt.Sprintf("%016x", lc.epoch)
	if err := d.Symlink("../"+spoolIDName, name+"-1"); err != nil {
		return err
	}
	return d.Link(name+"-1", d, name+"-2")
}

// repairQueueLinks relinks the queue links unless their link counts are correct. It returns the number of
// shared files that have no queue link at all.
func (lc *linkCheck) repairQueueLinks() (orphans int, err error) {
	if err := clearDir(lc.relay, relinkName); err != nil {
		return 0, err
	}
	if correct, err := lc.linkCountsAreCorrect(); correct || err != nil {
		return 0, err
	}
	d, err := lc.relay.Sub(relinkName, true)
	if err != nil {
		return 0, err
	}
	defer func() { _ = d.Close() }()
	relinked := 0
	err = lc.eachQueueLink(func(q *Queue, name, body string) error {
		relinked++
		return lc.relink(d, q, name, body)
	})
	if err != nil {
		return 0, err
	}
	if orphans, err = lc.reportOrphans(d); err != nil {
		return 0, err
	}
	if err := errors.Join(syncQueues(lc.queues), removeEntries(d), d.Sync()); err != nil {
		return 0, err
	}
	if relinked > 0 {
		lc.log.Warn("restored the hard links between queues, which were lost when the outbox was copied", "markers", relinked)
	}
	return orphans, nil
}

// linkCountsAreCorrect reports whether each shared file has as many queue links as their link count
// says. It changes nothing and uses constant memory: each file gets a random weight, and each
// queue link contributes that weight divided by its link count. The totals agree if the counts are correct.
func (lc *linkCheck) linkCountsAreCorrect() (bool, error) {
	seed := maphash.MakeSeed()
	weight := func(body string) uint64 { return maphash.String(seed, body)>>32 + 1 }
	var total uint64
	byLinks := map[uint64]uint64{}
	err := lc.eachLinkedBody(func(body string) error {
		total += weight(body)
		return nil
	})
	if err != nil {
		return false, err
	}
	err = lc.eachQueueLink(func(q *Queue, name, body string) error {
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

// relink replaces a queue link with a hard link to the new queue link of its file in d. It creates new
// queue links because the node may not own the copied ones, and then may not link them.
func (lc *linkCheck) relink(d disk.Dir, q *Queue, name, body string) error {
	const next = "next"
	err := d.Symlink(bodyPrefix+body, body)
	first := err == nil
	if !first && !errors.Is(err, fs.ErrExist) {
		return err
	}
	err = linkCounted(d, body, next)
	switch {
	case err == nil:
		err = d.Rename(next, q.dir.Dir, name)
	case !disk.IsUnsupported(err):
	case first:
		err = nil // it becomes the only queue link
	default:
		err = lc.bodies.copyInto(q, body, name)
	}
	// A rename does nothing if the directory scan returned the queue link a second time.
	return errors.Join(err, disk.RemoveIfExists(d, next))
}

// linkCounted creates a hard link within d. It returns errors.ErrUnsupported if the file system does not count the link.
func linkCounted(d disk.Dir, from, to string) error {
	if err := d.Link(from, d, to); err != nil {
		return err
	}
	st, err := d.Stat(to)
	if err != nil {
		return err
	}
	if st.Links < 2 {
		return errors.ErrUnsupported
	}
	return nil
}

// reportOrphans reports the shared files that have no new queue link in d. Their names and recipients
// are unknown, so they stay where they are.
func (lc *linkCheck) reportOrphans(d disk.Dir) (orphans int, err error) {
	err = lc.eachLinkedBody(func(body string) error {
		_, err := d.Stat(body)
		if errors.Is(err, fs.ErrNotExist) {
			orphans++
			lc.result.orphans.N = orphans
			lc.result.orphans.Sample = relayName + "/" + sharedName + "/" + body
		}
		return ignoreNotExist(err)
	})
	if orphans > 0 {
		lc.log.Error("shared files are in no queue, probably because the outbox was copied without its symbolic links",
			"dir", lc.bodies.dir.Path(), "files", orphans, "remedy", intake.Orphaned.Remedy)
	}
	return orphans, err
}

// eachLinkedBody visits the files in shared/ that need a queue link. A file with a copy plan needs none.
func (lc *linkCheck) eachLinkedBody(visit func(body string) error) error {
	return disk.Each(lc.bodies.dir, func(e disk.Entry) error {
		if !isBody(e.Name) {
			return nil
		}
		if lc.hasPlans {
			if _, err := lc.bodies.dir.Stat(e.Name + planSuffix); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return visit(e.Name)
	})
}

// eachQueueLink visits the queue links whose files exist.
func (lc *linkCheck) eachQueueLink(visit func(q *Queue, name, body string) error) error {
	for _, q := range lc.queues {
		err := disk.Each(q.dir, func(e disk.Entry) error {
			if w, ok := parseEntry(e); !ok || !w.shared {
				return nil
			}
			body, err := q.bodyOf(e.Name)
			if errors.Is(err, errInvalidQueueLink) {
				return nil // its delivery reports the error
			}
			if err != nil {
				return ignoreNotExist(err)
			}
			if _, err := lc.bodies.dir.Stat(body); err != nil {
				return ignoreNotExist(err)
			}
			return visit(q, e.Name, body)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// clearDir removes a directory in .relay with its entries, if it exists.
func clearDir(relay disk.Dir, name string) error {
	d, err := relay.Sub(name, false)
	if err != nil {
		return ignoreNotExist(err)
	}
	if err := errors.Join(removeEntries(d), d.Close()); err != nil {
		return err
	}
	return relay.RemoveSub(name)
}

func removeEntries(d disk.Dir) error {
	return disk.Each(d, func(e disk.Entry) error { return disk.RemoveIfExists(d, e.Name) })
}
