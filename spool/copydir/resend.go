package copydir

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Resend selects recorded files that are still in the directory.
type Resend struct {
	// To is the only queue, or "" for the targets that the rules choose.
	To string
	// Selects is called for each file that some of these targets are not still due to get. At is when its version was found.
	Selects       func(outbox.Archived) bool
	DryRun        bool
	OnlyDiscarded bool
	OmitsSkipped  bool
	// Wins makes each file replace the version of any other outbox, if it arrives within [outbox.ConflictTime].
	Wins bool

	completes func(name string) bool // reports that no other target lacks a selected file; may be nil
}

// resend implements [Copier.Resend].
func (s *feedSet) resend(ctx context.Context, req Resend, excludes func(name string) bool, conflicts *outbox.Conflicts) error {
	err := s.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		isWithheld := req.OmitsSkipped && r.IsSkipped
		isWanted := !isWithheld && (!req.OnlyDiscarded || r.IsDiscarded())
		if e.Lane == ledger.LaneRepeat || r.AbsentAt != 0 || !isWanted || excludes(e.Name) {
			return nil
		}
		targets := s.resendTargets(req.To, e, r)
		file := outbox.Archived{Name: e.Name, Path: e.Name, Size: r.Size, At: time.UnixMilli(e.At)}
		if len(targets) == 0 || !req.Selects(file) || req.DryRun {
			return nil
		}
		s.repeat(ledger.Entry{Name: e.Name, To: targets}, r)
		if req.Wins {
			for _, target := range targets {
				conflicts.SetWins(e.Name, target)
			}
		}
		isOmitted := func(target string) bool { return !slices.Contains(targets, target) }
		isComplete := req.completes != nil && req.completes(e.Name)
		if r.IsDiscarded() && (isComplete || !slices.ContainsFunc(s.resendTargets("", e, r), isOmitted)) { // any of them may lack the file
			s.ledger.EndDiscard(r.Key)
		}
		s.ledger.ResendSkipped(r.Key)
		return s.ledger.CommitIfLarge()
	})
	if err != nil {
		return err
	}
	if err := conflicts.Sync(); err != nil {
		return err
	}
	return s.ledger.Commit()
}

// resendTargets omits the targets that have yet to get the entry itself, and the pools whose result it is.
func (s *feedSet) resendTargets(only string, e ledger.Entry, r ledger.Record) []string {
	targets := []string{only}
	if only == "" {
		targets = s.targetsOf(s.routes.clusterQueuesOf(e, r.Size))
	}
	return slices.DeleteFunc(targets, func(target string) bool {
		f := s.ledger.Feed(target, e.Lane)
		isDue := f != nil && f.Wants(e, nil)
		return isDue || r.ResultOf().Has(unassignedQueueOf(target))
	})
}
