package outbox

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file has the steps of a conversion that change the queues; see convert.go.

// removeRemnants performs V1. Remnants would distort the link counts, and the table may have named other collectors then.
func (c *conversion) removeRemnants() error {
	claims := map[fileKey]bool{}
	letters := map[fileKey]bool{}
	for _, e := range c.files {
		id := e.sharedID()
		if e.reason == nil {
			claims[keyOf(id.Epoch, id.Seq)] = true
		} else {
			letters[keyOf(id.Epoch, id.Seq)] = true
		}
		if err := disk.RemoveIfExists(c.bodies.dir, planName(id)); err != nil {
			return err
		}
	}
	// A regular dead letter may be older than the conversion, and the only record that its collector lacks the file.
	return errors.Join(
		removeInQueues(c.queues.parent, func(w queueEntry) bool { return claims[w.fileKey] }),
		removeInQueues(c.dead.parent, func(w queueEntry) bool { return letters[w.fileKey] && w.shared }),
	)
}

// removeInQueues durably removes the selected entries from the directories in parent.
func removeInQueues(parent disk.Dir, selects func(queueEntry) bool) error {
	return disk.Each(parent, func(queue disk.Entry) error {
		if !queue.Type.IsDir() {
			return nil
		}
		d, err := parent.Sub(queue.Name, false)
		if err != nil {
			return err
		}
		err = disk.Each(d, func(e disk.Entry) error {
			if w, ok := parseEntry(e); ok && selects(w) {
				return disk.RemoveIfExists(d, e.Name)
			}
			return nil
		})
		return errors.Join(err, d.Sync(), d.Close())
	})
}

// place is the entry that a file gets in one of its queues.
type place struct {
	dir  disk.Dir
	name string
}

func (c *conversion) placesOf(e *oldEntry) (places []place, err error) {
	for _, to := range e.to {
		d, err := c.target(e, to.Queue)
		if err != nil {
			return nil, err
		}
		places = append(places, place{d, e.queuedID(to).FileName(e.Name)})
	}
	return places, nil
}

// prepare performs V3 for one file.
func (c *conversion) prepare(e *oldEntry, from disk.Dir) error {
	places, err := c.placesOf(e)
	if err != nil {
		return err
	}
	if err := removePlaces(places); err != nil {
		return err
	}
	if err := e.writeReasons(places); err != nil || len(places) == 1 {
		return err
	}
	body := bodyName(e.sharedID())
	err = c.link(body, places)
	e.isLink = err == nil
	if !errors.Is(err, errNoQueueLinks) {
		return err
	}
	if err := removePlaces(places); err != nil {
		return err
	}
	for _, p := range places[1:] {
		if err := c.bodies.copyFrom(from, e.entry, body, p.dir, p.name); err != nil {
			return err
		}
	}
	return nil
}

func removePlaces(places []place) error {
	for _, p := range places {
		if err := disk.RemoveIfExists(p.dir, p.name); err != nil {
			return err
		}
	}
	return nil
}

// link creates the queue links of a body, or returns errNoQueueLinks.
func (c *conversion) link(body string, places []place) error {
	first := places[0]
	if err := c.reserve.retryIfFull(func() error { return first.dir.Symlink(bodyPrefix+body, first.name) }); err != nil {
		return wrapNoQueueLinks(err)
	}
	for i, p := range places[1:] {
		if err := c.reserve.retryIfFull(func() error { return first.dir.Link(first.name, p.dir, p.name) }); err != nil {
			return wrapNoQueueLinks(err)
		}
		if i > 0 {
			continue
		}
		if err := checkLinkedTwice(first.dir, first.name); err != nil {
			return err
		}
	}
	return nil
}

// move performs V5 for one file, except for the sync.
func (c *conversion) move(e *oldEntry, from disk.Dir) error {
	if e.isLink {
		return from.Rename(e.entry, c.bodies.dir.Dir, bodyName(e.sharedID()))
	}
	places, err := c.placesOf(e)
	if err != nil {
		return err
	}
	return from.Rename(e.entry, places[0].dir, places[0].name)
}
