package outbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Format version 1 has one dead letter for all recipients of a file. `queue unpack` of releases up to 0.12.0 wrote this
// layout too, with the ids of those releases:
//
//	dead/<id>.<name>          the dead letter
//	dead/<id>.<name>.json     the reason
//	dead/.retry.<id>.<name>   the record of a retry in progress
//
// The conversion makes a dead letter for each queue that lacks the file.
const (
	oldReasonSuffix = ".json"
	oldRetryPrefix  = ".retry."
)

// oldReason is the content of a reason file of format version 1.
type oldReason struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Name   string `json:"name"`
	Reason
}

func readOldReason(dead disk.Dir, file string) (Reason, error) {
	text, err := disk.ReadSmall(dead, file+oldReasonSuffix, 1<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return Reason{}, errOldReason
	}
	if err != nil {
		return Reason{}, err
	}
	var r oldReason
	err = json.Unmarshal(text, &r)
	id, idErr := spool.ParseID(r.ID)
	isWellFormed := err == nil && idErr == nil && r.Format == 1
	if !isWellFormed || id.FileName(r.Name) != file {
		return Reason{}, errOldReason
	}
	return r.Reason, nil
}

var errOldReason = errors.New("the reason file is missing or damaged, so it is unknown which inboxes have the file")

// listDead adds the dead letters to the files. It removes the reasons that have no dead letter, which a crash leaves before a
// dead letter is created or after it has left.
func (c *conversion) listDead() error {
	dead := c.dead.parent
	var orphans []string
	err := disk.Each(dead, func(entry disk.Entry) error {
		if _, _, _, ok := spool.CutFileName(entry.Name); !ok || !entry.Type.IsRegular() {
			return nil
		}
		isReason, isOrphan, err := classifyOldEntry(dead, entry.Name)
		if isOrphan {
			orphans = append(orphans, entry.Name)
		}
		if isReason || err != nil {
			return err
		}
		e, err := c.add(dead, []string{deadName}, entry)
		if err != nil {
			return err
		}
		return e.readReason(dead)
	})
	if err != nil {
		return err
	}
	for _, name := range orphans {
		if err := disk.RemoveIfExists(dead, name); err != nil {
			return err
		}
	}
	return nil
}

// classifyOldEntry distinguishes a reason file from a dead letter whose own name ends in .json. Each id has
// one dead letter. If the name without the suffix exists, name is its reason. If the name with a
// second suffix exists, name is the dead letter. Otherwise the content decides.
func classifyOldEntry(dead disk.Dir, name string) (isReason, isOrphan bool, err error) {
	file, isJSON := strings.CutSuffix(name, oldReasonSuffix)
	if !isJSON {
		return false, false, nil
	}
	if _, err := dead.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return true, false, err
	}
	if _, err := dead.Stat(name + oldReasonSuffix); !errors.Is(err, fs.ErrNotExist) {
		return false, false, err
	}
	st, err := dead.Stat(name)
	if err != nil || st.Size > 1<<20 {
		return false, false, err
	}
	_, err = readOldReason(dead, file)
	if errors.Is(err, errOldReason) || disk.IsNotPermitted(err) {
		return false, false, nil
	}
	return err == nil, err == nil, err
}

// readReason makes e a dead letter. A file that no collector has is routed by the rules. Any other file is for the collectors
// that still lack it. If those are unknown, the file is in doubt.
func (e *oldEntry) readReason(dead disk.Dir) error {
	r, err := readOldReason(dead, e.entry)
	switch {
	case errors.Is(err, errOldReason):
		r = Reason{Reason: err.Error(), InDoubt: true}
	case err != nil:
		return err
	case len(r.Delivered) > 0 && len(r.Pending) == 0:
		r.Reason += "; all inboxes may already have the file"
		r.InDoubt = true
	case len(r.Delivered) > 0:
		e.Collectors = r.Pending
	}
	e.reason = &r
	return nil
}

// route returns the queues of a file. A dead letter that no rule routes goes to the cluster that its reason names.
func (e *oldEntry) route(route OldRoute) ([]intake.Recipient, intake.Reason) {
	if route == nil {
		return nil, intake.NoRule
	}
	to, why := route(e.OldFile)
	awaitsTable := why.Kind == intake.UnknownCluster || why.Kind == intake.NoCollector
	if len(to) > 0 || e.reason == nil || awaitsTable {
		return to, why
	}
	collectors := e.reason.Pending
	if len(collectors) == 0 {
		collectors = []string{e.reason.Collector}
	}
	isInSeveralQueues := len(collectors) > 1 || len(e.reason.Delivered) > 0
	for _, collector := range collectors {
		queue := QueueName(e.reason.Cluster, collector)
		if _, _, ok := CutQueueName(queue); !ok {
			return nil, why
		}
		to = append(to, intake.Recipient{Queue: queue, Fixed: isInSeveralQueues && collector != ""})
	}
	return to, intake.Reason{}
}

// writeReasons writes the reason of a dead letter for each of its queues.
func (e *oldEntry) writeReasons(places []place) error {
	if e.reason == nil {
		return nil
	}
	for i, to := range e.to {
		r := *e.reason
		r.Cluster, r.Collector, _ = CutQueueName(to.Queue)
		r.Pending = nil
		if r.Collector != "" {
			r.Pending = []string{r.Collector}
		}
		if err := writeReasons(places[i].dir, []Item{{ID: e.queuedID(to), Name: e.Name}}, []Reason{r}); err != nil {
			return err
		}
	}
	return nil
}

func (c *conversion) removeOldReason(e *oldEntry, from disk.Dir) error {
	if e.reason != nil {
		_ = disk.RemoveIfExists(from, e.entry+oldReasonSuffix) // the next Open removes an orphan
	}
	return nil
}

// oldRetry is the record that version 1 wrote before the first claim of a retry. Each claim is a hard
// link to the dead letter, except the last, which renames the dead letter itself.
type oldRetry struct {
	Format int             `json:"format"`
	Dead   string          `json:"dead"` // the dead letter
	Name   string          `json:"name"`
	Claims []oldRetryClaim `json:"claims"`
}

type oldRetryClaim struct {
	ID        string `json:"id"`
	Collector string `json:"collector,omitempty"`
}

// finishRetries completes the retries that a crash interrupted.
func (c *conversion) finishRetries() error {
	var names []string
	err := disk.Each(c.dead.parent, func(e disk.Entry) error {
		if strings.HasPrefix(e.Name, oldRetryPrefix) {
			names = append(names, e.Name)
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		return err
	}
	claimed, err := c.relay.Sub(claimedName, false)
	if errors.Is(err, fs.ErrNotExist) {
		claimed, err = c.relay.Sub(oldName, true)
	}
	if err != nil {
		return err
	}
	defer func() { _ = claimed.Close() }()
	if err := c.relay.Sync(); err != nil {
		return err
	}
	for _, name := range names {
		if err := finishRetry(c.dead.parent, claimed, name); err != nil {
			return err
		}
	}
	return nil
}

func finishRetry(dead, claimed disk.Dir, name string) error {
	text, err := disk.ReadSmall(dead, name, 1<<20)
	if err != nil {
		return err
	}
	var r oldRetry
	if err := json.Unmarshal(text, &r); err != nil || r.Format != 1 || oldRetryPrefix+r.Dead != name {
		return fmt.Errorf("%s is not a valid retry record of outbox format version 1", name)
	}
	_, err = dead.Stat(r.Dead)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil { // otherwise the last claim was made and may already be settled
		for i, c := range r.Claims {
			if err := r.claim(dead, claimed, c, i == len(r.Claims)-1); err != nil {
				return fmt.Errorf("resume an interrupted retry: %w", err)
			}
		}
	}
	return errors.Join(disk.RemoveIfExists(dead, r.Dead+oldReasonSuffix), disk.RemoveIfExists(dead, name), dead.Sync())
}

func (r oldRetry) claim(dead, claimed disk.Dir, c oldRetryClaim, last bool) error {
	id, err := spool.ParseID(c.ID)
	if err != nil {
		return err
	}
	to := claimed
	if c.Collector != "" {
		if to, err = claimed.Sub("@"+c.Collector, true); err != nil {
			return err
		}
		defer func() { _ = to.Close() }()
		if err := claimed.Sync(); err != nil { // otherwise a power cut could lose the directory and the file
			return err
		}
	}
	at := id.FileName(r.Name)
	if _, err := to.Stat(at); err == nil {
		return to.Sync() // a killed process may have made the claim
	}
	if last {
		err = dead.Rename(r.Dead, to, at)
	} else {
		err = dead.Link(r.Dead, to, at)
	}
	return errors.Join(err, to.Sync())
}
