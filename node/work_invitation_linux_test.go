package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// inviteWorkers invites workers for the cluster "work" through the admin API.
func (r *resident) inviteWorkers(valid string, servers ...string) httpapi.SiteInvitation {
	r.world.t.Helper()
	req := httpapi.InvitationRequest{Name: "farm", Work: "work", Send: []string{r.name}, Valid: valid, Servers: servers}
	made, err := r.adminClient().InviteSite(r.world.t.Context(), req)
	r.world.must(err)
	return made
}

// awaitProblems waits until the node lists exactly the wanted problems with a code. Each is a part of the text
// "SEVERITY: REASON; REMEDY".
func (r *resident) awaitProblems(code spool.Code, want ...string) {
	r.world.t.Helper()
	nodetest.Within(r.world.t, 5*time.Minute, fmt.Sprintf("the problems %q at %s", want, r.name), func() (bool, string) {
		time.Sleep(time.Second)
		var got []string
		for _, p := range r.reporter.Problems().Problems {
			if p.Code == code {
				got = append(got, fmt.Sprintf("%s: %s; %s", p.Severity, p.Reason, p.Remedy))
			}
		}
		return slices.EqualFunc(got, want, strings.Contains), fmt.Sprintf("%q", got)
	})
}

func TestPoolWithoutWorkersWarnsOfItsLastInvitation(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub := newWorld(t, "hub").members[0]
		long := hub.inviteWorkers("15d")
		hub.inviteWorkers("1m")
		short := hub.inviteWorkers("2m")
		hub.awaitProblems(spool.CodeTokenExpiry)
		if numbers, _ := hub.network.NetworkNumbers(); !numbers.Invitations["work"].Equal(long.Expires) {
			t.Errorf("the metric has %v, want %v", numbers.Invitations, long.Expires)
		}

		hub.world.must(hub.adminClient().RevokeToken(t.Context(), long.TokenID))
		mustDrop(t, hub.dir, "work.1", "job")
		hub.awaitProblems(spool.CodeTokenExpiry, "warning: the last invitation for workers of cluster work, farm, expires at")
		hub.awaitProblems(spool.CodeTokenExpiry, "critical: the last invitation for workers of cluster work, farm, has expired at")
		hub.awaitProblems(spool.CodeTokenExpiry, "invite farm --work work --send hub")
		hub.awaitProblems(spool.CodeTokenExpiry, "token revoke "+short.TokenID)

		_, err := hub.adminClient().Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseQueue, Name: "work@"})
		hub.world.must(err)
		hub.awaitProblems(spool.CodeTokenExpiry, "warning: the last invitation for workers of cluster work, farm, has expired at")
		hub.inviteWorkers("")
		hub.awaitProblems(spool.CodeTokenExpiry)
	})
}

func TestWorkersShareOneWarningOfTheirInvitation(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		first := f.token
		var err error
		f.token, err = f.hub.adminClient().NewToken(t.Context(), httpapi.TokenRequest{
			Site:    "farm",
			Valid:   "30m",
			Scopes:  first.Scopes,
			Options: map[string][]string{"work": {"worker"}},
		})
		f.must(err)
		f.hub.awaitProblems(spool.CodeTokenExpiry)
		f.startWorkers("a", "b")
		time.Sleep(time.Minute)
		f.hub.awaitProblems(spool.CodeTokenExpiry)
		time.Sleep(time.Until(f.token.Expires) - 5*time.Minute)
		f.hub.awaitProblems(spool.CodeTokenExpiry, "warning: workers of cluster work use the invitation")
		f.must(f.hub.adminClient().RevokeToken(t.Context(), first.ID))
		f.hub.awaitProblems(spool.CodeTokenExpiry, "warning: the last invitation")
	})
}

func TestInvitationForWorkersMustNameTwoPresentMembers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		n1, n2, n3 := w.members[0], w.members[1], w.members[2]
		w.awaitOK(n1, n2, n3)
		n3.stop()
		w.awaitLeader(n1, n2)
		time.Sleep(10 * time.Second)
		if all := n1.inviteWorkers(""); !slices.Equal(all.Servers, []string{"https://n1:10088", "https://n2:10088", "https://n3:10088"}) {
			t.Errorf("the invitation names %q", all.Servers)
		}
		n1.inviteWorkers("", "balancer.example")
		n1.inviteWorkers("", "n1", "n3")
		n3.start()
		n2.awaitProblems(spool.CodeInvitation)

		key, err := os.ReadFile(filepath.Join(n1.dir, "secret"))
		w.must(err)
		n4 := w.add("n4", string(key), fmt.Sprintf(worldMember, "n4", `"n2:10090"`, 3))
		w.awaitOK(n1, n2, n3, n4)
		w.must(n1.adminClient().Leave(t.Context()))
		const warning = "warning: the invitation farm for workers of cluster work names only one of the 3 members"
		n4.awaitProblems(spool.CodeInvitation, warning)
		for _, m := range []*resident{n2, n3, n4} {
			m.stop()
		}
		n2.start()
		n2.awaitProblems(spool.CodeInvitation, warning)
	})
}

// A follower learns of a commit after the leader has responded.
func TestEveryMemberShowsThePoolThatItHasJustInvited(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		for _, m := range w.members {
			c := m.adminClient()
			pool := "pool-" + m.name
			_, err := c.InviteSite(t.Context(), httpapi.InvitationRequest{Name: "farm-" + m.name, Work: pool})
			w.must(err)
			if got, err := c.Cluster(t.Context(), pool); err != nil || !got.InvitesWorkers {
				t.Errorf("%s shows %+v, %v", m.name, got, err)
			}
		}
	})
}

func TestAdminAPIChecksAnInvitationForWorkers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		c := w.members[0].adminClient()
		type request = httpapi.InvitationRequest
		site, err := c.InviteSite(t.Context(), request{Name: "shop", Send: []string{"hub"}, Valid: "2d"})
		if left := time.Until(site.Expires); err != nil || left.Round(time.Hour) != 48*time.Hour || len(site.Warnings) > 0 {
			t.Errorf("got %+v, %v", site, err)
		}
		for name, tc := range map[string]struct {
			req  request
			want error
		}{
			"dry run":          {request{Name: "farm", Work: "work", DryRun: true}, nil},
			"no name":          {request{Work: "work"}, httpapi.ErrInvalid},
			"member's name":    {request{Name: "Hub", Work: "work"}, httpapi.ErrConflict},
			"site's name":      {request{Name: "Shop", Work: "work"}, httpapi.ErrConflict},
			"mode all":         {request{Name: "farm", Work: "hub"}, httpapi.ErrConflict},
			"every cluster":    {request{Name: "farm", Work: "*"}, httpapi.ErrInvalid},
			"results anywhere": {request{Name: "farm", Work: "work", Send: []string{"*"}}, httpapi.ErrInvalid},
			"two results":      {request{Name: "farm", Work: "work", Send: []string{"a", "b"}}, httpapi.ErrInvalid},
			"loop":             {request{Name: "farm", Work: "work", Send: []string{"work"}, DryRun: true}, httpapi.ErrInvalid},
			"collect":          {request{Name: "farm", Work: "work", Collect: []string{"a"}}, httpapi.ErrInvalid},
			"replace":          {request{Name: "farm", Work: "work", Replace: true}, httpapi.ErrInvalid},
			"lifetime":         {request{Name: "farm", Work: "work", Valid: "1s"}, httpapi.ErrInvalid},
			"site's lifetime":  {request{Name: "van", Send: []string{"hub"}, Valid: "soon", DryRun: true}, httpapi.ErrInvalid},
			"many servers":     {request{Name: "farm", Work: "work", Servers: slices.Repeat([]string{"a"}, 33)}, httpapi.ErrInvalid},
		} {
			if _, err := c.InviteSite(t.Context(), tc.req); !errors.Is(err, tc.want) {
				t.Errorf("%s: got %v, want %v", name, err, tc.want)
			}
		}
		_, err = c.NewToken(t.Context(), httpapi.TokenRequest{Scopes: []string{"read"}, Valid: "1h", Servers: []string{"https://hub:10088"}})
		if !errors.Is(err, httpapi.ErrInvalid) {
			t.Errorf("servers without the scope work: %v", err)
		}
		if _, err := c.Cluster(t.Context(), "work"); !errors.Is(err, httpapi.ErrNotFound) {
			t.Errorf("a rejected request has created the pool: %v", err)
		}

		_, err = c.PutCollector(t.Context(), "hub", "second", httpapi.Registration{Address: "192.0.2.1", External: true})
		w.must(err)
		made := w.members[0].inviteWorkers("")
		if len(made.Warnings) != 1 || !strings.Contains(made.Warnings[0], "clusters set hub --mode one") {
			t.Errorf("the warnings are %q", made.Warnings)
		}
		if pool, err := c.Cluster(t.Context(), "work"); err != nil || pool.Mode != fsm.ModeOne || !pool.InvitesWorkers {
			t.Errorf("got %+v, %v", pool, err)
		}
		w.must(c.SetCluster(t.Context(), "hub", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
		if made := w.members[0].inviteWorkers(""); len(made.Warnings) > 0 {
			t.Errorf("in mode one, the warnings are %q", made.Warnings)
		}
	})
}

// awaitBacklog waits for the jobs of the cluster "work".
func (r *resident) awaitBacklog(unfinished, available int, isPartial bool) {
	r.world.t.Helper()
	nodetest.Within(r.world.t, 10*time.Minute, fmt.Sprint("the backlog ", unfinished, available, isPartial), func() (bool, string) {
		time.Sleep(time.Second)
		cluster, err := r.adminClient().ClusterWithBacklog(r.world.t.Context(), "work")
		r.world.must(err)
		b := cluster.Backlog
		return b.Unfinished == unfinished && b.Available == available && b.Partial == isPartial, fmt.Sprintf("%+v", b)
	})
}

func TestJobsOfAPausedOrSilentSenderAreNotAvailable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		hub.inviteWorkers("")
		pod := w.addSite("pod")
		pod.stop()
		pod.editSettings("tunnel: true", "tunnel: true, remote_admin: true")
		pod.start()
		w.awaitOK(pod)
		mustDrop(t, hub.dir, "work.own", "job")
		for i := range 20 {
			mustDrop(t, pod.dir, fmt.Sprint("work.", i), "job")
		}
		hub.awaitBacklog(21, 21, false)
		_, err := hub.adminClient().At("pod").Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseQueue, Name: "work@", For: "5m"})
		w.must(err)
		hub.awaitBacklog(21, 1, false)
		hub.awaitBacklog(21, 21, false)
		w.Isolate("pod")
		hub.awaitBacklog(21, 1, true)

		hub.stop()
		closed := time.Now().UTC().Add(6 * time.Hour)
		window := fmt.Sprintf("spool: out, send_window: '%s-%s UTC',", closed.Format("15:04"), closed.Add(time.Hour).Format("15:04"))
		hub.editSettings("spool: out,", window)
		hub.start()
		hub.awaitBacklog(21, 0, true)
	})
}

func TestLookupOfAClusterDoesNotWaitForAHungMember(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		n1, n3 := w.members[0], w.members[2]
		n1.inviteWorkers("")
		mustDrop(t, n3.dir, "work.1", "job")
		n1.awaitBacklog(1, 1, false)

		w.Host("n3").SetDelay(400 * time.Millisecond)
		n1.awaitBacklog(1, 1, true) // a slow member still counts
		w.Host("n3").SetDelay(0)
		n1.awaitBacklog(1, 1, false)

		w.Isolate("n3")
		var waited time.Duration
		for range 60 {
			start := time.Now()
			cluster, err := n1.adminClient().ClusterWithBacklog(t.Context(), "work")
			waited += time.Since(start)
			if err != nil || !strings.HasPrefix(strings.Join(cluster.Backlog.Gaps, ""), "n3: ") {
				t.Fatalf("got %+v, %v", cluster.Backlog, err)
			}
			time.Sleep(time.Second)
		}
		if waited > 600*time.Millisecond {
			t.Errorf("60 lookups took %s", waited)
		}
		n1.awaitBacklog(0, 0, true)
		w.Heal()
		n1.awaitBacklog(1, 1, false)
	})
}
