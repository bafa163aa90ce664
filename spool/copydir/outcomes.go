package copydir

import (
	"errors"
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// readOutcomes applies the result of reading a file to its record and to the finder.
type readOutcomes struct {
	ledger    *ledger.Ledger
	dir       *sourceDir
	absences  *absences
	damage    *damageCheck
	torn      tornFiles
	outboxDir string
}

// recordRead stores the digest of a version that has been read completely, and returns the changed record.
func (o *readOutcomes) recordRead(name string, r ledger.Record, digest ledger.Sum) ledger.Record {
	o.torn.forget(name)
	if r.IsRead {
		return r
	}
	return o.ledger.FinishRead(r.Key, digest)
}

// omitMakers returns the targets of a version without the pools whose result it is, and the changed record. Such a pool
// would process its own results for ever if they are collected in the copied directory.
func (o *readOutcomes) omitMakers(name string, r ledger.Record, tag string, targets []string) (ledger.Record, []string) {
	if tag == "" {
		return r, targets
	}
	var pools, others []string
	for _, target := range targets {
		if cluster, _, _ := outbox.CutQueueName(target); spool.IsResultOf(tag, cluster) {
			pools = append(pools, unassignedQueueOf(target))
		} else {
			others = append(others, target)
		}
	}
	if len(pools) == 0 {
		return r, targets
	}
	o.dir.sampleOwnResult(name)
	return o.ledger.FindResult(r.Key, pools), others
}

// recordUnchanged is called for a file that is still its recorded version.
func (o *readOutcomes) recordUnchanged(name string) { o.torn.forget(name) }

// postpone hands a file that could not be read back to the finder. It reports false if the error concerns all files.
func (o *readOutcomes) postpone(name string, since time.Time, err error) bool {
	unreadable, isUnreadable := errors.AsType[unreadableError](err)
	switch {
	case errors.Is(err, errExcluded): // the finder returns the file when it is included or mounted again
		return true
	case isUnreadable:
		o.dir.finder.Leave(name, unreadable.reason(), since)
	case errors.Is(err, errDamaged):
		o.dir.finder.Reject(name, Damaged)
	case errors.Is(err, errNoSpace):
		o.dir.finder.Leave(name, intake.Reason{
			Code:   intake.CodeNoSpace,
			Text:   errNoSpace.Error(),
			Remedy: "free space on the disk of " + o.outboxDir + ", or match the files with `exclude`",
		}, since)
	case errors.Is(err, remote.ErrChanged):
		o.torn.add(name)
		o.dir.finder.Recheck(name)
	case errors.Is(err, remote.ErrGone):
		o.dir.finder.Recheck(name)
	default:
		return false
	}
	o.ledger.Records().Postpone(ledger.SumOf(name))
	return true
}

// owe records that some targets have passed a file that could not be read, and returns the changed record.
func (o *readOutcomes) owe(name string, key ledger.Sum, targets []string, isFirstCopy bool, err error) ledger.Record {
	if errors.Is(err, remote.ErrGone) {
		o.absences.recordVanished(name, key, isFirstCopy)
	}
	return o.ledger.Owe(key, targets)
}

// applyVerdict applies a verdict that needs no copy, and returns the changed record.
func (o *readOutcomes) applyVerdict(f *ledger.Feed, e ledger.Entry, r ledger.Record, v verdict) ledger.Record {
	if v.isOmitted {
		return r
	}
	if errors.Is(v.err, errOtherContent) {
		v.err = o.damage.judge(e.Name, r, nil)
	}
	if v.err != nil {
		o.postpone(e.Name, time.UnixMilli(e.At), v.err) // Source.Read has only errors of one file
		return o.owe(e.Name, r.Key, []string{f.Target}, f.Lane != ledger.LaneRefill, v.err)
	}
	return o.recordRead(e.Name, r, ledger.Sum(v.file.SHA256[:]))
}

// applyCompared is called for a file whose digest a verification has found to differ from its record, or whose record
// shows damage. It returns nil for a sound file, and otherwise the result of damageCheck.judge.
func (o *readOutcomes) applyCompared(f *comparedFile) error {
	r := o.ledger.Records().LookUp(f.Name)
	if r.Version != f.record.Version || r.Stamp != f.record.Stamp {
		return remote.ErrChanged
	}
	if f.hasRecordedContent() { // for example, a RAID has corrected the block
		o.ledger.EndDamage(r.Key)
		o.dir.finder.Recheck(f.Name)
		return nil
	}
	err := o.damage.judge(f.Name, r, f.lackingTargets())
	if errors.Is(err, errDamaged) {
		o.postpone(f.Name, time.Now(), err)
	}
	return err
}

// maxTorn bounds tornFiles.
const maxTorn = 1024

// tornFiles says since when every read of each file has been torn: the file has changed during the read.
// [Status.Restless] reports these files.
type tornFiles map[string]time.Time

func (t tornFiles) add(name string) {
	if t[name].IsZero() && len(t) < maxTorn {
		t[name] = time.Now()
	}
}

func (t tornFiles) forget(name string) { delete(t, name) }

// forgetUnlisted drops the files that the last pass has not seen.
func (t tornFiles) forgetUnlisted(records *ledger.Records) {
	maps.DeleteFunc(t, func(name string, _ time.Time) bool {
		return !records.Get(ledger.SumOf(name)).IsListed()
	})
}
