package outbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
