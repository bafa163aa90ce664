package site

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// rosterFixture runs a Roster. The address https://a, and any address https://a.NAME, leads to the member a.
type rosterFixture struct {
	*Roster
	t    *testing.T
	path string

	mu     sync.Mutex
	broken map[string]error
	tests  map[string]int
}

func urls(hosts string) (all []string) {
	for host := range strings.FieldsSeq(hosts) {
		all = append(all, "https://"+host)
	}
	return all
}

func memberAt(url string) string { return strings.TrimPrefix(url, "https://")[:1] }

func announced(hosts string) (members []httpapi.MemberAddresses) {
	for _, url := range urls(hosts) {
		members = append(members, httpapi.MemberAddresses{Name: memberAt(url), URLs: []string{url}})
	}
	return members
}

func newTestRoster(id, servers string) *Roster {
	return NewRoster(RosterConfig{NodeID: id, Servers: urls(servers), Logger: slog.New(slog.DiscardHandler)})
}

func runRoster(t *testing.T, dir, servers string) *rosterFixture {
	f := &rosterFixture{Roster: newTestRoster("shop", servers), t: t, path: filepath.Join(dir, "servers.json"), broken: map[string]error{}, tests: map[string]int{}}
	var running sync.WaitGroup
	running.Go(func() {
		f.Loop(t.Context(), RosterLoop{Path: f.path, NetworkID: func() string { return "ours" }, Test: func(_ context.Context, server string) (string, error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.tests[server]++
			return memberAt(server), f.broken[server]
		}})
	})
	t.Cleanup(running.Wait)
	f.Record(urls(servers)[0], nil)
	return f
}

func (f *rosterFixture) learn(hosts string) {
	f.Learn(announced(hosts))
	synctest.Wait()
}

// set decides the result of the next connections to a host. A failure is noticed at once.
func (f *rosterFixture) set(host string, err error) {
	f.mu.Lock()
	f.broken["https://"+host] = err
	f.mu.Unlock()
	if err != nil {
		f.Record("https://"+host, err)
	}
	synctest.Wait()
}

func (f *rosterFixture) wantSelected(hosts string) {
	f.t.Helper()
	if got, _ := f.Selected(); !slices.Equal(slices.Sorted(slices.Values(got)), urls(hosts)) {
		f.t.Fatalf("selected %q, want %s", got, hosts)
	}
}

// wantPolled checks which servers a site visits while all its polls fail.
func wantPolled(t *testing.T, r *Roster, hosts string) {
	t.Helper()
	server, count := r.NextPoll("", false)
	visited := []string{server}
	for range count - 1 {
		server, _ = r.NextPoll(server, true)
		visited = append(visited, server)
	}
	if slices.Sort(visited); !slices.Equal(visited, urls(hosts)) {
		t.Fatalf("polled %q, want %s", visited, hosts)
	}
}

func TestSiteReplacesAFailedMemberAndReturnsToItsOwnServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a b")
		f.learn("a b c")
		f.wantSelected("a b")
		f.set("a", errRefused)
		f.wantSelected("b c")
		f.set("a", nil)
		time.Sleep(time.Minute)
		f.wantSelected("a b")
	})
}

func TestSiteForgetsRemovedMembersButNeverItsOwnServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a")
		f.learn("a b c")
		f.learn("") // a member that has just started
		wantPolled(t, f.Roster, "a b c")
		f.set("a", errRefused)
		f.learn("c")
		f.wantSelected("c")
		wantPolled(t, f.Roster, "a c")
	})
}

func TestLearnedAddressesSurviveARestartInTheSameNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a.old")
		f.learn("b c")
		for network, want := range map[string]string{"ours": "a.new b c", "another": "a.new"} {
			r := newTestRoster("shop", "a.new")
			if err := r.Load(f.path, network); err != nil {
				t.Fatal(err)
			}
			wantPolled(t, r, want)
		}
	})
}

func TestSiteConfirmsOnlyStoredAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "missing")
		f := runRoster(t, dir, "a")
		f.learn("a b")
		before := f.Reach().Working
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if after := f.Reach().Working; len(before) != 1 || len(after) != 2 {
			t.Errorf("confirmed %q before the write and %q after it", before, after)
		}
	})
}

func TestWrongAddressDoesNotReplaceTheLastWorkingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a.first")
		f.learn("a.second")
		f.set("a.first", errRefused)
		f.set("a.typo", errRefused)
		f.learn("a.typo")
		f.wantSelected("a.second")
		wantPolled(t, f.Roster, "a.first a.second")
		f.learn("a.third")
		wantPolled(t, f.Roster, "a.first a.third")
	})
}

func TestSiteFindsAPortThatOpensWhenTheOldOneCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a:1")
		f.set("a:2", errRefused)
		f.learn("a:1 a:2")
		time.Sleep(48 * time.Hour)
		f.set("a:1", errRefused)
		time.Sleep(10 * time.Second)
		f.set("a:2", nil)
		time.Sleep(20 * time.Second)
		f.wantSelected("a:2")
	})
}

func TestTwoAddressesOfOneMemberAreNoRedundancy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a.public")
		f.learn("a 127.0.0.1")
		f.wantSelected("a.public")
		if got := f.Reach(); !slices.Equal(got.Members, []string{"a"}) || !slices.Equal(got.Failing, urls("127.0.0.1")) {
			t.Errorf("got %+v", got)
		}
	})
}

func TestSiteCanOptOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a")
		f.learn("a b")
		f.SetOptedOut(true)
		f.learn("a b c")
		f.wantSelected("a")
		if wantPolled(t, f.Roster, "a"); f.tests["https://c"] > 0 {
			t.Error("the site has tested a learned address")
		}
	})
}

func TestSitesSpreadOverTheMembers(t *testing.T) {
	polls, tunnels := map[string]int{}, map[string]int{}
	for i := range 300 {
		r := newTestRoster(fmt.Sprint("shop-", i), "a")
		r.Learn(announced("a b c"))
		for _, server := range urls("a b c") {
			r.test(t.Context(), RosterLoop{Test: func(context.Context, string) (string, error) { return memberAt(server), nil }}, server)
		}
		server, _ := r.NextPoll("https://a", false)
		polls[server]++
		selected, _ := r.Selected()
		for _, server := range selected {
			tunnels[server]++
		}
	}
	for _, server := range urls("a b c") {
		if polls[server] < 75 || tunnels[server] < 175 || tunnels[server] > 225 {
			t.Errorf("polls %v, tunnels %v", polls, tunnels)
		}
	}
}

func TestIdleSiteSeldomTestsItsAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a")
		f.set("d", errRefused)
		f.set("e", errors.New("certificate of another network"))
		f.learn("a b c d e")
		time.Sleep(25 * time.Hour)
		f.mu.Lock()
		clear(f.tests)
		f.mu.Unlock()
		time.Sleep(24 * time.Hour)
		f.mu.Lock()
		defer f.mu.Unlock()
		if n := f.tests; n["https://a"]+n["https://b"]+n["https://c"] != 1 || n["https://d"] > 24 || n["https://e"] > 6 {
			t.Errorf("tests in a day: %v", n)
		}
	})
}

func TestLastWorkingAddressSurvivesSeveralRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a.first")
		f.learn("a.second")
		f.set("a.first", errRefused)
		f.set("a.typo", errRefused)
		f.learn("a.typo")
		for range 2 {
			r := newTestRoster("shop", "a.first")
			if err := r.Load(f.path, "ours"); err != nil {
				t.Fatal(err)
			}
			wantPolled(t, r, "a.first a.second")
			r.save(&rosterWriter{file: datadir.NewFile(f.path)}, "ours")
		}
	})
}

func TestSiteSoonFindsANewPortAfterALongMove(t *testing.T) {
	for _, downtime := range []time.Duration{20 * time.Minute, time.Hour, 65 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f := runRoster(t, t.TempDir(), "a:1")
			f.set("a:2", errRefused)
			f.learn("a:1 a:2")
			f.set("a:1", errRefused)
			time.Sleep(downtime)
			f.set("a:2", nil)
			time.Sleep(time.Minute)
			f.wantSelected("a:2")
		})
	}
}

func TestAddressOfARemovedMemberCountsForItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a")
		f.learn("a b")
		f.Learn(append(announced("b"), httpapi.MemberAddresses{Name: "c", URLs: urls("a")}))
		if got := f.Reach().Members; !slices.Equal(got, []string{"b", "c"}) {
			t.Errorf("the site reaches %q", got)
		}
	})
}

func TestOneFailedTunnelDoesNotReturnTheSiteToDeadAddresses(t *testing.T) {
	for _, dead := range []string{"a.old", "b c"} {
		synctest.Test(t, func(t *testing.T) {
			f := runRoster(t, t.TempDir(), dead)
			f.learn(dead + " a.new")
			for host := range strings.FieldsSeq(dead) {
				f.set(host, errRefused)
			}
			polled, _ := f.NextPoll("https://a.new", false)
			f.Record(polled, errRefused)
			if got, _ := f.Selected(); !slices.Contains(got, "https://a.new") {
				t.Errorf("the site polls %s, and has tunnels to %q", polled, got)
			}
		})
	}
}

func TestServersThatDisagreeCannotMakeThePollsSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := runRoster(t, t.TempDir(), "a b")
		f.learn("a b")
		server, moves := "https://a", 0
		for range 100 {
			other := map[string]string{"https://a": "https://b", "https://b": "https://a"}[server]
			f.Record(other, nil)
			f.Record(server, errRefused)
			if next, _ := f.NextPoll(server, false); next != server {
				server, moves = next, moves+1
			}
			f.Learn(announced([]string{"a b", "a b c"}[moves%2]))
			f.Roster.mu.Lock()
			f.movePoll = true // as after any change of the selection
			f.Roster.mu.Unlock()
			time.Sleep(moveInterval / 50)
		}
		if moves != 2 {
			t.Errorf("the polls have moved %d times within two intervals", moves)
		}
	})
}

func TestMemberAndItsSuccessorCountOnce(t *testing.T) {
	r := newTestRoster("shop", "a")
	r.Learn(announced("a a"))
	if got := r.findLocked("https://a").target(); got != "a" {
		t.Errorf("the address leads to %q", got)
	}
}
