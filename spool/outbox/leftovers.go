package outbox

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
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

// Undelivered returns the given names under which an outbox still has a file: unclaimed, in a queue, or as
// a dead letter. It changes nothing, and may run in another process than the node. A directory that no node has used has
// only unclaimed files.
//
// It searches in the direction in which files normally move, so it cannot miss a file that is being claimed or
// dead-lettered. A file that moves between two queues, or backwards, could evade one search. There are therefore two.
func Undelivered(root *disk.Tree, names []string) (map[string]bool, error) {
	found := make(map[string]bool, len(names))
	for _, name := range names {
		found[name] = false
	}
	for range 2 {
		if err := (nameSearch{root, found}).run(); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(found, func(_ string, isFound bool) bool { return !isFound })
	return found, nil
}

// nameSearch is one search of Undelivered.
type nameSearch struct {
	root  *disk.Tree
	found map[string]bool // has an entry for each wanted name
}

func (s nameSearch) run() error {
	for name := range s.found {
		if _, err := s.root.Stat(name); err == nil {
			s.add(name)
		} else if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, spool.ErrUnsafe) {
			return err
		}
	}
	relay, err := s.root.Sub(relayName, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = relay.Close() }() // it was only read
	if _, err := relay.Stat(queuesName); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is an inbox, or the outbox of a version without queues", s.root.Path())
	}
	inQueues := func(parent disk.Dir, queue disk.Entry) error {
		if !queue.Type.IsDir() {
			return nil
		}
		return eachEntryBelow(parent, queue.Name, s.addQueued)
	}
	relay = disk.WithLongNames(relay)
	return errors.Join(eachEntryBelow(relay, sharedName, s.addPlanned),
		eachEntryBelow(relay, queuesName, inQueues), eachEntryBelow(relay, deadName, inQueues))
}

func (s nameSearch) add(name string) {
	if _, isWanted := s.found[name]; isWanted {
		s.found[name] = true
	}
}

// addQueued adds the name of a file or a queue link. A shared file keeps a queue link until its body is gone.
func (s nameSearch) addQueued(_ disk.Dir, e disk.Entry) error {
	if _, _, name, ok := spool.CutFileName(e.Name); ok {
		s.add(name)
	} else if disk.IsUnresolvedLongName(e.Name) {
		for name := range s.found {
			s.found[name] = s.found[name] || len(spool.ID{Seq: spool.Closed}.FileName(name)) > spool.MaxNameBytes
		}
	}
	return nil
}

// addPlanned adds the name of a file that is being copied into its queues.
func (s nameSearch) addPlanned(shared disk.Dir, e disk.Entry) error {
	if !strings.HasSuffix(e.Name, planSuffix) {
		return nil
	}
	text, err := disk.ReadSmall(shared, e.Name, 1<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var plan copyPlan
	if json.Unmarshal(text, &plan) == nil { // the file is claimed only after its plan is complete
		s.add(plan.Name)
	}
	return err
}

// eachEntryBelow calls visit for the entries of a subdirectory, which may be missing or disappear meanwhile.
func eachEntryBelow(parent disk.Dir, name string, visit func(disk.Dir, disk.Entry) error) error {
	dir, err := parent.Sub(name, false)
	if err != nil {
		return ignoreNotExist(err)
	}
	err = disk.Each(dir, func(e disk.Entry) error { return visit(dir, e) })
	return ignoreNotExist(errors.Join(err, dir.Close()))
}
