package inbox

import (
	"strings"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Several workers may run one job, and an operator may retry it at one of them; see [spool.Lane]. The retry replaces the
// results of that lane's failed run. Another lane may have made identical results, which the inbox has published only
// once. The bucket lanes therefore lists the variants that each lane has made, and a variant stays while any lane lists it.

// bucketLanes has the keys owner, lane and variant. Its values are laneRecords.
var bucketLanes = []byte("lanes")

// laneRecord says with which run a lane has made a variant.
type laneRecord struct {
	Version spool.Version `json:"version"`
	Retry   uint64        `json:"retry,omitempty"`
}

func (p runPlan) laneKey(inbox spool.NameSum, variant spool.Branch) string {
	return string(p.Run.Owner()) + string(inbox) + string(variant)
}

// recordLane lists the variant of a complete run under its lane.
func (b *runBatch) recordLane(p runPlan) {
	lane := p.Run.Lane
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		return writeRecord(tx, bucketLanes, p.laneKey(lane.Inbox, p.Variant), laneRecord{Version: p.Run.Version, Retry: lane.Retry})
	})
}

// endFailedRun removes the results that only earlier runs in the lane of a complete run have made. It may be repeated
// after a crash.
func (b *runBatch) endFailedRun(c *nameClaims) error {
	lane := c.Run.Lane
	input, _, err := b.runs.inputOf(c.Run.Owner())
	if err != nil || lane.Retry <= input.retryIn(lane.Inbox, c.Run.Version) {
		return err
	}
	prefix := c.laneKey(lane.Inbox, "")
	err = eachRecord(b.runs.ledger(), bucketLanes, prefix, func(key string, made laneRecord) error {
		if made.Version.Compare(c.Run.Version) != 0 || made.Retry >= lane.Retry {
			return nil
		}
		if err := b.removeUnlessShared(c, input, spool.Branch(strings.TrimPrefix(key, prefix))); err != nil {
			return err
		}
		return b.change(func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketLanes, key) })
	})
	if err != nil {
		return err
	}
	return b.flush()
}

// removeUnlessShared removes the results of a variant, unless another lane or the run itself has made them too.
func (b *runBatch) removeUnlessShared(c *nameClaims, input inputRecord, variant spool.Branch) error {
	if variant == c.Variant {
		return nil
	}
	l := b.runs.ledger()
	for inbox := range input.Lanes {
		if inbox == c.Run.Lane.Inbox {
			continue
		}
		made, exists, err := getRecord[laneRecord](l, bucketLanes, c.laneKey(inbox, variant))
		if isShared := exists && made.Version.Compare(c.Run.Version) == 0; isShared || err != nil {
			return err
		}
	}
	return eachRecord(l, bucketOutputs, c.jobKeyOf(variant), func(outputKey string, _ spool.Version) error {
		if err := b.removeListed(c, outputKey); err != nil {
			return err
		}
		return b.change(forgetOutput(outputKey))
	})
}

// forgetLanes deletes the lanes of an input, apart from the records that isCurrent selects.
func (b *runBatch) forgetLanes(owner string, isCurrent func(laneRecord) bool) error {
	return eachRecord(b.runs.ledger(), bucketLanes, owner, func(key string, made laneRecord) error {
		if isCurrent(made) {
			return nil
		}
		return b.change(func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketLanes, key) })
	})
}

// retryIn returns the latest retry of a version that has reached the inbox through a lane.
func (r inputRecord) retryIn(inbox spool.NameSum, version spool.Version) uint64 {
	if r.Version.Compare(version) != 0 {
		return 0
	}
	return r.Lanes[inbox]
}

// lanesWith returns the input's Lanes after a run.
func (r inputRecord) lanesWith(run spool.Run) map[spool.NameSum]uint64 {
	lanes := r.Lanes
	if lanes == nil || r.Version.Compare(run.Version) != 0 {
		lanes = map[spool.NameSum]uint64{}
	}
	if lane := run.Lane; lane.Inbox != "" {
		lanes[lane.Inbox] = max(lanes[lane.Inbox], lane.Retry)
	}
	return lanes
}
