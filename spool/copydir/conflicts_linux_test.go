package copydir

import (
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// arriveAtRival delivers the copy of a file to an inbox that has a newer version from north.
func (r *rig) arriveAtRival(target, content string) {
	q, items := r.dequeue(target)
	f, err := q.Open(items[0])
	r.must(err)
	v := outbox.Offered{Name: items[0].Name, Queue: target, Position: f.Position()}
	r.must(f.Close())
	v.Wins = r.box.Conflicts().Wins(v)
	receipt := spool.Receipt{SHA256: sha256.Sum256([]byte(content))}
	if !v.Wins {
		receipt.Superseded, receipt.Winner = true, "north"
	}
	r.box.Conflicts().Record(v, receipt)
	errs, err := q.Finish(r.t.Context(), items)
	r.must(errors.Join(append(errs, err)...))
}

func TestLostFileIsLeftOutUntilItWins(t *testing.T) {
	run(t, func(r *rig) {
		resend := func(wins bool) {
			r.must(r.Resend(r.t.Context(), Resend{To: first, Wins: wins, Selects: func(outbox.Archived) bool { return true }}))
			r.settle()
			r.cutPower(nil)
			r.wantAccount(Account{ToGo: Amount{1, 1}})
			r.arriveAtRival(first, "1")
			r.cutPower(nil)
		}
		r.targets = []string{first, second}
		r.write("a=1")
		r.start()
		r.arriveAtRival(first, "1")
		r.wantAccount(Account{ToGo: Amount{1, 1}})
		r.want(second, "a=1")
		r.cutPower(nil)
		r.wantAccount(Account{Lost: Amount{1, 1}})
		r.wantReason("a", ConflictReason("north").Text)

		resend(false)
		r.wantAccount(Account{Lost: Amount{1, 1}})
		resend(true)
		r.wantAccount(Account{Delivered: Amount{1, 1}})
	})
}

func TestLossEndsWithItsVersionOrItsInbox(t *testing.T) {
	for name, end := range map[string]func(r *rig){
		"version": func(r *rig) {
			r.write("a=2")
			r.scan()
			r.want(first, "a=2")
			r.want(second, "a=2")
		},
		"inbox": func(r *rig) { r.setTargets(second) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.targets = []string{first, second}
				r.write("a=1")
				r.start()
				r.arriveAtRival(first, "1")
				r.want(second, "a=1")
				end(r)
				r.scan()
				r.scan()
				r.wantAccount(Account{Delivered: Amount{1, 1}})
				if losses := r.box.Conflicts().Losses("a"); len(losses) > 0 {
					r.t.Errorf("got %+v", losses)
				}
			})
		})
	}
}

func TestLossIsPendingUntilTheNextVersionArrives(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.arriveAtRival(first, "1")
		r.write("a=2")
		r.scan()
		r.scan()
		r.wantStatus("a pending loss", func(s Status) bool { return s.PendingLoss.Name == "a" })
		r.want(first, "a=2")
		r.wantStatus("no loss", func(s Status) bool { return s.PendingLoss.Name == "" && len(s.Losses) == 0 })
	})
}
