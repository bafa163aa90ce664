package copydir

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func (r *rig) withdraw(want int, matches func(string) bool) {
	r.t.Helper()
	got, err := r.Withdraw(r.t.Context(), Withdrawal{Cluster: "c", Matches: matches, Before: time.Now()})
	if err != nil || got != want {
		r.t.Fatalf("withdrew %d files, %v; want %d", got, err, want)
	}
	synctest.Wait()
}

func TestWithdrawnFilesAreSentOnlyAfterAChangeOrAResend(t *testing.T) {
	run(t, func(r *rig) {
		r.startWithBuffer(1)
		r.write("first=0")
		r.scan()
		r.write("a=1", "b=2", "kept=3")
		r.scan()
		r.withdraw(2, func(name string) bool { return name != "kept" })
		r.start()
		r.scan()
		r.want(first, "first=0", "kept=3")

		r.write("a=changed")
		r.scan()
		r.want(first, "a=changed")
		r.must(r.Resend(r.t.Context(), Resend{Selects: func(f outbox.Archived) bool { return f.Name == "b" }}))
		r.settle()
		r.want(first, "b=2")
	})
}

func TestWithdrawalSparesOtherClusters(t *testing.T) {
	run(t, func(r *rig) {
		const other = "cc@other"
		r.startWithBuffer(1)
		routes := r.currentRoutes()
		routes.Targets["cc@"] = []string{other}
		routes.Listed["cc@"] = true
		routes.Listed[other] = true
		routes.Admit = func(intake.File) intake.File {
			return intake.File{To: []intake.Recipient{{Queue: "c@"}, {Queue: "cc@"}}}
		}
		r.SetRoutes(routes)
		r.write("first=0")
		r.scan()
		r.write("a=1")
		r.scan()
		r.withdraw(1, func(string) bool { return true })
		r.want(first, "first=0")
		r.want(other, "first=0", "a=1")
	})
}
