package fleet

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestOnlySilentOrLockedOutWorkersExpire(t *testing.T) {
	last := time.Now().Add(-time.Hour)
	for name, c := range map[string]struct {
		site          httpapi.Site
		failoverAfter time.Duration
		want          time.Time
		expires       bool
	}{
		"in contact": {site: httpapi.Site{WorkerOf: "farm"}},
		"no worker":  {site: httpapi.Site{Silent: true, Revoked: true}},
		"never":      {site: httpapi.Site{WorkerOf: "farm", Silent: true}, failoverAfter: fsm.FailoverNever},
		"revoked":    {site: httpapi.Site{WorkerOf: "farm", Revoked: true}, expires: true},
		"default":    {site: httpapi.Site{WorkerOf: "farm", Silent: true}, want: last.Add(5 * time.Minute), expires: true},
		"chosen":     {site: httpapi.Site{WorkerOf: "farm", Silent: true}, failoverAfter: time.Hour, want: last.Add(10 * time.Hour), expires: true},
	} {
		c.site.LastContact = last
		c.site.Collectors = []string{"w"}
		cluster := fsm.Cluster{Name: "work", FailoverAfter: c.failoverAfter, Collectors: []fsm.Collector{{ID: "w", Cluster: "work"}}}
		at, expires := expiryOf(c.site, fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"work": cluster}})
		if expires != c.expires || (expires && !at.Equal(c.want)) {
			t.Errorf("%s: got %v, %v", name, at, expires)
		}
	}
}

func TestWorkerThatHasHalfLeftExpiresSoon(t *testing.T) {
	site := httpapi.Site{WorkerOf: "farm", Silent: true, LastContact: time.Now(), Rights: &httpapi.SiteRights{Collect: []string{"work"}}}
	for failoverAfter, want := range map[time.Duration]time.Duration{time.Second: 10 * time.Second, fsm.FailoverNever: 5 * time.Minute} {
		at, expires := expiryOf(site, fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"work": {FailoverAfter: failoverAfter}}})
		if got := at.Sub(site.LastContact); !expires || got != want {
			t.Errorf("with failover_after %s: expires is %t, after %s", failoverAfter, expires, got)
		}
	}
}

func contactOfWorker(node string) httpapi.SiteContact {
	caller := httpapi.Caller{Site: fsm.WorkerName("farm", node), WorkerOf: "farm", Token: "t", Expires: time.Now().Add(time.Hour)}
	return httpapi.SiteContact{NodeID: node, Caller: caller, Every: 10 * time.Second}
}

func TestWorkersShareATokenAndVanishWithoutAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers = 100
		b := NewBook("hub", slog.New(slog.DiscardHandler))
		b.SetEpoch("term 1", 0)
		for i := range workers {
			b.RecordContact(contactOfWorker(fmt.Sprintf("%08d-node", i)))
		}
		time.Sleep(time.Minute)
		sites := b.List(Surroundings{Running: map[string]bool{"hub": true}})
		if len(sites) != workers {
			t.Fatalf("%d workers are listed", len(sites))
		}
		for _, s := range sites {
			if !s.Silent || !s.Condition().OK() || s.CutOff || s.Name != fsm.WorkerName("farm", s.NodeID) {
				t.Fatalf("got %+v", s)
			}
			b.Remove(s.NodeID)
		}
		time.Sleep(workerTombstoneLifetime + time.Second)
		if b.dropTombstones(); b.hasWorkers() {
			t.Error("the book still has records of workers")
		}
	})
}

func TestLastPollOfAWorkerDoesNotListItAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBook()
		poll := contactOfWorker("aaaaaaaa-1")
		b.RecordContact(poll)
		b.Remove(poll.NodeID)
		b.RecordContact(poll)
		wantSites(t, b)
		time.Sleep(lastPollTime)
		b.RecordContact(poll)
		wantSites(t, b, "farm-aaaaaaaa=aaaaaaaa-1")
	})
}

func TestWorkerTakesNeitherTheNameNorTheInboxOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBook("hub", slog.New(slog.DiscardHandler))
		b.RecordContact(httpapi.SiteContact{NodeID: "site", Caller: httpapi.Caller{Site: "farm-aaaaaaaa", Token: "s"}})
		for _, node := range []string{"bbbbbbbb-2", "bbbbbbbb-1", "aaaaaaaa-1"} {
			time.Sleep(time.Second)
			b.RecordContact(contactOfWorker(node))
		}
		table := fsm.Table{Revoked: []string{"s"}, Grants: []fsm.Grant{{Token: "t", Site: "farm", Scopes: []string{fsm.ScopeWork}}}}
		holders := map[string]string{}
		for _, s := range b.List(Surroundings{Table: table}) {
			holders[s.Name] = s.NodeID
		}
		if holders["farm-aaaaaaaa"] != "site" || holders["farm-bbbbbbbb"] != "bbbbbbbb-2" {
			t.Errorf("the names belong to %v", holders)
		}
		inbox := fsm.Collector{Node: "site", Token: "s", External: true}
		if (Heir{Site: "farm-aaaaaaaa", Token: "t"}).succeeds(table, inbox, b.ownerOf(table, inbox)) {
			t.Error("a worker inherits the inbox of a revoked site")
		}
	})
}
