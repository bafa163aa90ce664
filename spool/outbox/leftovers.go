package outbox

import (
	"cmp"
	"errors"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// maxLeftovers is the number of files at which CountLeftovers stops.
const maxLeftovers = 10_000

// Selection says which of a producer's files an outbox sends.
type Selection = intake.Selection

// Leftovers describes the files in an outbox that is not open.
type Leftovers struct {
	Files   int       // not claimed, queued, retained or dead; a shared file counts once
	AtLeast bool      // the count has stopped at its limit
	Oldest  time.Time // the earliest modification time; zero without files
	Example string    // the name of one file
	// LastRun is the epoch of the last run that has claimed files, or 0. It changes if another node uses the outbox.
	LastRun uint64
}

// CountLeftovers counts the files of the outbox at path without locking or changing it. After an error, the count is
// incomplete.
func CountLeftovers(path string, sent Selection) (Leftovers, error) {
	return countLeftovers(path, sent, true)
}

// CountClaimed is like CountLeftovers, but does not list the producer's files.
func CountClaimed(path string) (Leftovers, error) { return countLeftovers(path, Selection{}, false) }

func countLeftovers(path string, sent Selection, includesUnclaimed bool) (_ Leftovers, err error) {
	root, err := disk.Open(path)
	if err != nil {
		return Leftovers{}, err
	}
	defer func() { _ = root.Close() }() // it was only read
	relay, err := root.Sub(relayName, false)
	if err != nil {
		return Leftovers{}, err
	}
	defer func() { _ = relay.Close() }()
	c := leftoverCount{sent: sent, claimed: map[fileKey]bool{}}
	if epochs, _, _ := readEpochs(relay); len(epochs) > 0 { // the file is optional
		c.LastRun = epochs[len(epochs)-1]
	}
	named := disk.WithLongNames(relay)
	err = errors.Join(eachEntryBelow(named, queuesName, c.addQueue), eachEntryBelow(named, deadName, c.addQueue))
	if includesUnclaimed {
		err = errors.Join(err, disk.Each(root, func(e disk.Entry) error { return c.addUnclaimed(root, "", e) }))
	}
	c.AtLeast = errors.Is(err, errManyLeftovers)
	if c.AtLeast {
		err = nil
	}
	return c.Leftovers, err
}

// CountUnclaimed is like CountLeftovers for a directory that need not be an outbox. The names in below lead from parent
// to that directory. A missing directory has no files.
func CountUnclaimed(parent disk.Dir, below []string, sent Selection) (Leftovers, error) {
	if len(below) > 0 {
		dir, err := parent.Sub(below[0], false)
		if errors.Is(err, fs.ErrNotExist) {
			return Leftovers{}, nil
		}
		if err != nil {
			return Leftovers{}, err
		}
		defer func() { _ = dir.Close() }() // it was only read
		return CountUnclaimed(dir, below[1:], sent)
	}
	c := leftoverCount{sent: sent}
	err := disk.Each(parent, func(e disk.Entry) error { return c.addUnclaimed(parent, "", e) })
	c.AtLeast = errors.Is(err, errManyLeftovers)
	if c.AtLeast || errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return c.Leftovers, err
}

var errManyLeftovers = errors.New("the count has reached its limit")

type leftoverCount struct {
	Leftovers
	sent    Selection
	claimed map[fileKey]bool
}

func (c *leftoverCount) addQueue(parent disk.Dir, queue disk.Entry) error {
	if !queue.Type.IsDir() {
		return nil
	}
	return eachEntryBelow(parent, queue.Name, func(dir disk.Dir, e disk.Entry) error {
		file, isFile := parseEntry(e)
		if !isFile || c.claimed[file.fileKey] {
			return nil
		}
		c.claimed[file.fileKey] = true
		return c.add(dir, e.Name)
	})
}

// addUnclaimed adds an entry of dir, whose path in the outbox is prefix.
func (c *leftoverCount) addUnclaimed(dir disk.Dir, prefix string, e disk.Entry) error {
	name := prefix + e.Name
	switch verdict := c.sent.Judge(intake.Entry{Name: name, Stat: disk.Stat{Mode: e.Type}}); {
	case e.Type.IsDir() && verdict.Decision == intake.Send:
		return eachEntryBelow(dir, e.Name, func(sub disk.Dir, e disk.Entry) error { return c.addUnclaimed(sub, name+"/", e) })
	case e.Type.IsDir(), verdict.Decision == intake.LeaveOut:
		return nil
	}
	return c.add(dir, e.Name)
}

func (c *leftoverCount) add(dir disk.Dir, name string) error {
	if c.Files >= maxLeftovers {
		return errManyLeftovers
	}
	c.Files++
	c.Example = cmp.Or(c.Example, name)
	st, err := dir.Stat(name)
	if isOldest := c.Oldest.IsZero() || st.MTime.Before(c.Oldest); err == nil && isOldest {
		c.Oldest = st.MTime
	}
	return nil
}
