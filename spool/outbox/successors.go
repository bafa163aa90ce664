package outbox

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// A file is outdated once a successor has been queued for its recipient. A successor is a later copy of the same path from
// a copied directory, or a later resend of the same archived file. It may leave the outbox first, so its claim is recorded:
//
//	successors/<hash of the input>    one line for each queue: <queue> <epoch>.<seq>
//
// The name of an unassigned queue stands for any collector of the cluster. The record is written before the claim, and only
// if the outbox has another file of that input. It is removed with the last such file.
const successorsName = "successors"

// inputKey identifies the files that succeed each other.
type inputKey [16]byte

// recordName returns the name of the input's record.
func (k inputKey) recordName() string { return fmt.Sprintf("%x", k[:]) }

// successors knows which files of an outbox are outdated. It is safe for concurrent use.
type successors struct {
	isCopied  bool
	ids       *idAllocator
	positions *positionStore
	records   *recordDir
	log       *slog.Logger
	found     chan struct{} // capacity 1: see [Outbox.OutdatedWake]

	changing longlock.Mutex // held while records are written or removed; acquired before mu

	mu     sync.Mutex
	held   map[inputKey]int                // the queue entries and dead letters; a count may be too high
	newest map[inputKey]map[string]fileKey // the content of the records
}

// OutdatedWake returns a channel of capacity one. It receives a value when a file may have become outdated, or an outdated
// file may have become a dead letter.
func (o *Outbox) OutdatedWake() <-chan struct{} { return o.successors.found }

// HasSuccessors reports whether any file may be outdated. It never waits for the disk.
func (o *Outbox) HasSuccessors() bool { return o.successors.hasAny() }

// MayBeOutdated is a cheap pre-filter for [Item.IsOutdated]. It never waits for the disk.
func (o *Outbox) MayBeOutdated(name string) bool { return o.successors.mayFollow(name) }

// IsOutdated reports whether a newer version of a copied file, or a later resend of an archived file, has been queued for
// the item's recipient. That stays true when the newer file has left the outbox.
func (it Item) IsOutdated() bool { return it.queue.o.successors.follows(it) }

// IsOutdated is [Item.IsOutdated] for a dead letter.
func (d Dead) IsOutdated() bool { return d.item.IsOutdated() }

// DropObsolete is Drop for files that their recipient no longer needs. They count neither as discarded nor as finished, and
// the [Observer] sees no loss.
func (q *Queue) DropObsolete(ctx context.Context, items []Item) ([]error, error) {
	items = slices.Clone(items)
	for i := range items {
		items[i].isObsolete = true
	}
	return q.Drop(ctx, items)
}

func (s *successors) hasAny() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.newest) > 0
}

func (s *successors) mayFollow(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.newest) == 0 {
		return false
	}
	return !s.isCopied || s.newest[inputOf(name, fileKey{})] != nil
}

// signalIfAny wakes the reader of found if any file may be outdated.
func (s *successors) signalIfAny() {
	if s.hasAny() {
		await.Signal(s.found)
	}
}

// signalFor wakes the reader of found if one of the items may be outdated.
func (s *successors) signalFor(items []Item) {
	if slices.ContainsFunc(items, func(it Item) bool { return s.mayFollow(it.Name) }) {
		await.Signal(s.found)
	}
}

// follows implements [Item.IsOutdated].
func (s *successors) follows(it Item) bool {
	if !s.mayFollow(it.Name) {
		return false
	}
	input, claimed, ok := s.identify(it.Name, s.positions.recordOf(it.digestID()))
	if !ok {
		return false
	}
	cluster, _, _ := CutQueueName(it.queue.name)
	unassigned := QueueName(cluster, "")
	s.mu.Lock()
	defer s.mu.Unlock()
	for queue, successor := range s.newest[input] {
		mayGoThere := !it.Fixed && strings.HasPrefix(queue, unassigned)
		isSameRecipient := mayGoThere || queue == unassigned || queue == it.queue.name
		if isSameRecipient && s.ids.isEarlier(claimed, successor) {
			return true
		}
	}
	return false
}

// identify returns the input of a file, and the claim that orders it among the files of that input. ok is false for a file
// that can have no successor: the archive gets a moved file only when it has left its queues.
func (s *successors) identify(name string, p positionRecord) (_ inputKey, claimed fileKey, ok bool) {
	if s.isCopied {
		return inputOf(name, fileKey{}), p.first, true
	}
	return inputOf(name, p.first), p.resend, p.isResent()
}

// inputOf hashes a name, together with the position of the original for a resent file.
func inputOf(name string, original fileKey) inputKey {
	sum := sha256.Sum256(fmt.Appendf(nil, "1 %s %s", original, name))
	return inputKey(sum[:])
}

// announce counts files that are about to be claimed, and durably records the files that succeed other files. A failure
// does not stop the claim.
func (s *successors) announce(claims []*claim, recordOf func(*claim) positionRecord) {
	s.changing.Lock()
	defer s.changing.Unlock()
	texts := map[string][]byte{}
	for _, c := range claims {
		if input, claimed, ok := s.identify(c.Name, recordOf(c)); ok {
			if text := s.add(input, claimed, c); text != nil {
				texts[input.recordName()] = text
			}
		}
	}
	if len(texts) == 0 {
		return
	}
	if err := s.records.write(texts); err != nil {
		s.log.Warn("cannot record which files are outdated, so their failures may remain after a restart", "err", err,
			"remedy", "check that the outbox's disk has free space")
	}
}

// add counts the queue entries of a claim. It returns the text of the input's record, or nil if it needs none.
func (s *successors) add(input inputKey, claimed fileKey, c *claim) (text []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasPredecessor := s.held[input] > 0
	s.held[input] += len(c.To)
	if !hasPredecessor {
		return nil
	}
	if s.newest[input] == nil {
		s.newest[input] = map[string]fileKey{}
	}
	byQueue := s.newest[input]
	for _, to := range c.To {
		queue := to.Queue
		if cluster, _, _ := CutQueueName(queue); !to.Fixed {
			queue = QueueName(cluster, "")
		}
		byQueue[queue] = claimed
	}
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		text = fmt.Appendf(text, "%s %s\n", queue, byQueue[queue])
	}
	return text
}

// count adds n queue entries of a file, or removes them if n is negative. The file's position record must exist.
func (s *successors) count(name string, id digestID, n int) {
	var p positionRecord
	if !s.isCopied {
		p = s.positions.recordOf(id)
	}
	input, _, ok := s.identify(name, p)
	if !ok {
		return
	}
	if isUnused := s.addHeld(input, n); isUnused {
		s.removeUnused(input)
	}
}

// countIfHeld is count for a file that has been counted before. It reads nothing while no file is counted.
func (s *successors) countIfHeld(it Item, n int) {
	s.mu.Lock()
	isCounting := len(s.held) > 0
	s.mu.Unlock()
	if isCounting && n != 0 {
		s.count(it.Name, it.digestID(), n)
	}
}

// addHeld reports whether the input now has a record, but no file.
func (s *successors) addHeld(input inputKey, n int) (isUnused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held[input] += n
	if s.held[input] > 0 {
		return false
	}
	delete(s.held, input)
	return s.newest[input] != nil
}

// removeUnused removes the record of an input, unless the outbox has one of its files.
func (s *successors) removeUnused(input inputKey) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.mu.Lock()
	isHeld := s.held[input] > 0
	if !isHeld {
		delete(s.newest, input)
	}
	s.mu.Unlock()
	if !isHeld {
		s.records.remove(input.recordName())
	}
}

// load counts the files in some queues, and reads their records. It removes the other records.
func (s *successors) load(queues []*Queue) error {
	if err := s.records.load(); err != nil {
		return err
	}
	for _, q := range queues {
		if err := disk.Each(q.dir, func(e disk.Entry) error { return s.loadEntry(q, e) }); err != nil {
			return err
		}
	}
	used := map[string]bool{}
	for input := range s.held {
		text, err := s.records.read(input.recordName())
		if err != nil {
			return err
		}
		if len(text) > 0 {
			used[input.recordName()] = true
			s.newest[input] = parseSuccessors(string(text))
		}
	}
	s.records.removeAll(func(name string, _ time.Time) bool { return !used[name] })
	return nil
}

func (s *successors) loadEntry(q *Queue, e disk.Entry) error {
	w, name, isFile := parseNamedEntry(e)
	if !isFile {
		return nil
	}
	var body string
	if w.shared && !s.isCopied {
		var err error
		if body, err = q.bodyOf(e.Name); err != nil && !errors.Is(err, errInvalidQueueLink) {
			return err
		}
	}
	s.count(name, digestIDOf(q.name, w.fileKey, body), 1)
	return nil
}

// parseSuccessors ignores invalid lines.
func parseSuccessors(text string) map[string]fileKey {
	byQueue := map[string]fileKey{}
	for line := range strings.Lines(text) {
		queue, id, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if claimed, ok := parseFileKey(id); ok {
			byQueue[queue] = claimed
		}
	}
	return byQueue
}

// loadSuccessors lists the queues only if they may have copied or resent files.
func (o *Outbox) loadSuccessors() error {
	if _, err := o.dirs.relay.Stat(resentName); err != nil && !o.cfg.IsCopied {
		return o.successors.load(nil)
	}
	return o.successors.load(append(o.queues.all(), o.dead.dirs.all()...))
}
