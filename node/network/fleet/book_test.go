package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// newBook returns the book of a member whose network has a leader.
func newBook() *Book {
	b := NewBook("n1", slog.New(slog.DiscardHandler))
	b.SetEpoch("1", 0)
	return b
}

// contactOf returns a poll with a report, from a site with a heartbeat of a minute.
func contactOf(node, name, tokenName string) httpapi.SiteContact {
	return httpapi.SiteContact{
		NodeID: node, Every: time.Minute, Serial: "s1", Caller: httpapi.Caller{Site: tokenName, Token: "token-" + tokenName},
		Report: &httpapi.SiteReport{Name: name, Version: "1.0", SiteState: httpapi.SiteState{Status: httpapi.StatusOK}},
	}
}

// wantSites checks the list, with each site as "name=node", followed by " silent" if it is.
func wantSites(t *testing.T, b *Book, want ...string) {
	t.Helper()
	var got []string
	for _, s := range b.List(Surroundings{Members: []string{"n1"}}) {
		line := s.Name + "=" + s.NodeID
		if s.Silent {
			line += " silent"
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the sites are %q, want %q", got, want)
	}
}

func recordsOf(b *Book) []httpapi.SiteRecord {
	records, _, _ := b.since(0)
	return records
}

func TestThreatSiteCannotTakeAnotherName(t *testing.T) {
	for name, c := range map[string]struct {
		first, second httpapi.SiteContact
		want          []string
	}{
		"a token overrides the configuration": {contactOf("a", "shop", ""), contactOf("b", "shop", "van"), []string{"shop=a", "van=b"}},
		"the older configuration wins":        {contactOf("b", "shop", ""), contactOf("a", "SHOP", ""), []string{"SHOP~a=a", "shop=b"}},
		"a token beats an older request":      {contactOf("a", "shop", ""), contactOf("b", "x", "shop"), []string{"shop=b", "shop~a=a"}},
		"a reinstalled device keeps its name": {contactOf("a", "", "shop"), contactOf("b", "", "shop"), []string{"shop=b", "shop~a=a"}},
		"members and node ids are reserved":   {contactOf("a", "n1", ""), contactOf("b", "a", ""), []string{"a~b=b", "n1~a=a"}},
		"a suffix cannot be forged":           {contactOf("a", "n1", ""), contactOf("b", "n1~a", ""), []string{"b=b", "n1~a=a"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				one, other := newBook(), newBook() // the sites use different members
				one.RecordContact(c.first)
				time.Sleep(time.Second)
				other.RecordContact(c.second)
				one.Merge(recordsOf(other))
				other.Merge(recordsOf(one))
				slices.SortFunc(c.want, func(x, y string) int {
					return httpapi.CompareNames(x[:strings.Index(x, "=")], y[:strings.Index(y, "=")])
				})
				wantSites(t, one, c.want...)
				wantSites(t, other, c.want...)
			})
		})
	}
}

func TestSiteIsSilentAfterThreeIntervalsWithALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBook()
		b.RecordContact(contactOf("a", "early", ""))
		time.Sleep(2 * time.Minute)
		b.RecordContact(contactOf("b", "late", ""))
		time.Sleep(time.Minute)
		wantSites(t, b, "early=a", "late=b")
		time.Sleep(time.Second)
		wantSites(t, b, "early=a silent", "late=b")

		b.SetEpoch("", 0)
		time.Sleep(time.Hour)
		b.SetEpoch("2", 0)
		time.Sleep(3 * time.Minute)
		wantSites(t, b, "early=a silent", "late=b")
		time.Sleep(time.Second)
		b.RecordContact(contactOf("a", "early", ""))
		wantSites(t, b, "early=a", "late=b silent")
		if late := b.List(Surroundings{})[1]; !strings.Contains(late.Remedy, "sites rm late") {
			t.Errorf("the silent site is %+v", late)
		}
	})
}

func TestConditionOfASite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, c := newBook(), contactOf("a", "", "shop")
		c.Caller.Expires = time.Now().Add(time.Hour)
		c.Report.SiteState = httpapi.SiteState{Files: 3, OldestS: 60, Status: httpapi.StatusStuck, Reason: "disk\x1b failed", Remedy: "replace it"}
		b.RecordContact(c)
		began := time.Now()
		want := func(reason string, revoked ...string) {
			t.Helper()
			s := b.List(Surroundings{Table: fsm.Table{Revoked: revoked}})[0]
			if s.Status != httpapi.StatusStuck || s.Reason != reason || s.Backlog != 3 || !s.Oldest.Equal(began.Add(-time.Minute)) || !s.Verified {
				t.Errorf("got %+v, want the reason %q", s, reason)
			}
		}
		want("disk  failed")
		want("its token token-shop was revoked", "token-shop")
		time.Sleep(30 * time.Minute)
		want("disk  failed") // silence does not hide it
		time.Sleep(time.Hour)
		want("its token token-shop has expired")
	})
}

func TestBookAsksForAReportThatItLacks(t *testing.T) {
	b, with := newBook(), contactOf("a", "shop", "")
	without, newer := with, with
	without.Report, newer.Report, newer.Serial = nil, nil, "s2"
	for i, step := range []struct {
		contact httpapi.SiteContact
		want    bool
	}{{without, true}, {with, false}, {without, false}, {newer, true}} {
		if got := b.RecordContact(step.contact); got != step.want {
			t.Errorf("step %d: got %v", i, got)
		}
	}
}

func TestThreatNamedTokenCannotFillTheBook(t *testing.T) {
	b := newBook()
	for i := range 100 {
		if b.RecordContact(contactOf(fmt.Sprint("node", i), "", "shop")) {
			t.Fatal("a full book asks for the report again")
		}
	}
	if got := len(b.List(Surroundings{})); got != maxPerNamedToken {
		t.Errorf("%d sites are listed", got)
	}
}

func TestThreatHeartbeatDoesNotLiftTheLimitOfAToken(t *testing.T) {
	b := newBook()
	for i := range 2 * maxPerNamedToken {
		c := contactOf(fmt.Sprint("node", i), "", "shop")
		put := fsm.CollectorPut{Node: c.NodeID, ID: "c1", EveryMS: 60_000, Token: c.Caller.Token}
		b.RecordBeat(put, time.Time{})
		b.RecordContact(c)
		if got, want := b.RecordBeat(put, time.Time{}), i < maxPerNamedToken; got != want { // raft takes the others
			t.Errorf("the heartbeat of %s was recorded: %v", c.NodeID, got)
		}
	}
	if got := len(b.List(Surroundings{})); got != maxPerNamedToken {
		t.Errorf("%d sites are listed", got)
	}
}

func TestRemovalMakesRoomInAFullBook(t *testing.T) {
	b := newBook()
	for i := range maxSites {
		b.RecordContact(httpapi.SiteContact{NodeID: fmt.Sprint("node", i), Every: time.Minute})
	}
	if b.RecordContact(contactOf("late", "", "")); b.entries["late"] != nil {
		t.Fatal("a full book has recorded a site")
	}
	b.Remove("node7")
	if b.RecordContact(contactOf("late", "", "")); b.entries["late"] == nil || len(b.entries) != maxSites {
		t.Errorf("the book has %d records, and the new one is %v", len(b.entries), b.entries["late"])
	}
}

func TestHeartbeatsCountDespiteAClockThatIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ahead, last := newBook(), time.Now().Add(time.Hour), time.Time{}
		for range 3 {
			time.Sleep(time.Second)
			b.RecordBeat(fsm.CollectorPut{Node: "a", ID: "c1", EveryMS: 60_000}, ahead)
			beats := map[fsm.CollectorID]fsm.Beat{"c1": {Last: ahead, Every: time.Second}, "legacy": {Last: ahead}}
			b.UpdateBeats(beats)
			if got := beats["c1"]; !got.Last.After(last) || !got.Last.After(ahead) || got.Every != time.Minute || beats["legacy"].Last != ahead {
				t.Fatalf("got %+v after %v", beats, last)
			}
			last = beats["c1"].Last
		}
	})
}

// connect shares each book with the other until the test ends. The argument "intercept" can fail a request.
func connect(t *testing.T, a, b *Book, intercept func(records []httpapi.SiteRecord) error) {
	for from, to := range map[*Book]*Book{a: b, b: a} {
		go from.ShareLoop(t.Context(), time.Second, func(_ context.Context, records []httpapi.SiteRecord) error {
			err := intercept(records)
			if err == nil {
				to.Merge(records)
			}
			return err
		})
	}
}

func TestMembersShareChangesAndThenFallSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, requests := newBook(), newBook(), make(chan []httpapi.SiteRecord, 100)
		connect(t, a, b, func(records []httpapi.SiteRecord) error {
			if requests <- records; len(requests) == 1 && records[0].Report != nil {
				return errors.New("lost")
			}
			return nil
		})
		c := contactOf("a", "shop", "")
		a.RecordContact(c)
		time.Sleep(time.Minute)
		wantSites(t, b, "shop=a")
		for len(requests) > 0 {
			<-requests
		}
		c.Report = nil
		if b.RecordContact(c) {
			t.Error("the other member asks for a report that was shared")
		}
		time.Sleep(150 * time.Second)
		wantSites(t, a, "shop=a")
		if n := len(requests); n != 2 || (<-requests)[0].Report != nil { // the contact and its echo
			t.Errorf("%d requests for one contact, or an unchanged report was sent", n)
		}

		stale := recordsOf(a)
		b.Remove("a")
		time.Sleep(time.Minute)
		a.Merge(stale)
		wantSites(t, a)
		a.RecordContact(contactOf("a", "shop", ""))
		time.Sleep(time.Minute)
		wantSites(t, b, "shop=a")
	})
}

func TestLargeFleetIsSharedInSmallRequests(t *testing.T) {
	from, to := newBook(), newBook()
	for i := range 40 {
		c := contactOf(fmt.Sprint("node", i), "", "")
		long := httpapi.SiteState{Reason: strings.Repeat("<", 1000), Remedy: strings.Repeat("<", 1000)} // six bytes each in JSON
		c.Report.Spools = slices.Repeat([]httpapi.SiteSpool{{Kind: httpapi.KindInbox, SiteState: long}}, 100)
		from.RecordContact(c)
	}
	err := sendInBatches(t.Context(), recordsOf(from), func(_ context.Context, records []httpapi.SiteRecord) error {
		body, err := json.Marshal(records)
		if len(body) > 1<<19 {
			t.Errorf("a request has %d bytes", len(body))
		}
		to.Merge(records)
		return err
	})
	if got := len(to.List(Surroundings{})); err != nil || got != 40 {
		t.Errorf("%d sites arrived: %v", got, err)
	}
}

func TestSitesSurviveARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sites.json")
	load := func(t *testing.T, network string) *Book {
		b := newBook()
		if err := b.Load(path, network); err != nil {
			t.Fatal(err)
		}
		return b
	}
	synctest.Test(t, func(t *testing.T) {
		b := load(t, "net")
		ctx, stop := context.WithCancel(t.Context())
		go b.SaveLoop(ctx, path, func() string { return "net" }, func() {})
		b.RecordContact(contactOf("a", "gone", ""))
		time.Sleep(2 * savePause)
		wantSites(t, load(t, "net"), "gone=a") // as after a crash
		time.Sleep(4 * time.Minute)
		b.RecordContact(contactOf("b", "running", ""))
		stop()
		time.Sleep(24 * time.Hour)
		wantSites(t, load(t, "net"), "gone=a silent", "running=b")
		wantSites(t, load(t, "other"))
	})
	for _, content := range []string{`{"version":2}`, `{"version":1,`} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if newBook().Load(path, "net") == nil {
			t.Errorf("%s was accepted", content)
		}
	}
}

func TestVersion1OfTheFileIsRead(t *testing.T) {
	b := newBook()
	if err := b.Load("testdata/sites-v1.json", "net"); err != nil {
		t.Fatal(err)
	}
	wantSites(t, b, "truck-17=a silent")
	beats := map[fsm.CollectorID]fsm.Beat{"c1": {}}
	b.UpdateBeats(beats)
	if s := b.List(Surroundings{})[0]; s.Backlog != 2 || s.Version != "0.4.0" || len(s.Spools) != 1 || s.Token != "t1" || beats["c1"].Every != time.Minute {
		t.Errorf("got %+v and %+v", s, beats)
	}
}

// The site's next heartbeat reaches its server before the removal does. That server does not repeat the
// report, because the report has not changed.
func TestRunningSiteKeepsItsFiguresAfterARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, other, contact := newBook(), newBook(), contactOf("a", "van", "van")
		server.RecordContact(contact)
		records, sent, _ := server.since(0)
		other.Merge(records)
		other.Remove("a")
		time.Sleep(time.Second)
		contact.Report = nil
		server.RecordContact(contact)
		records, _, _ = server.since(sent)
		other.Merge(records)
		if sites := other.List(Surroundings{}); len(sites) != 1 || sites[0].Version != "1.0" {
			t.Errorf("the sites are %+v, want the van with its report", sites)
		}
	})
}

func TestSecondMachineWithASitesTokenIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBook()
		want := func(step string, names ...string) {
			t.Helper()
			var got []string
			for _, s := range b.List(Surroundings{}) {
				if s.Status == httpapi.StatusStuck && strings.Contains(s.Reason, "2 machines use its token token-shop") {
					got = append(got, s.Name)
				}
			}
			if !slices.Equal(got, names) {
				t.Errorf("%s: %q have the problem, want %q", step, got, names)
			}
		}
		b.RecordContact(contactOf("x", "one", ""))
		b.RecordContact(contactOf("y", "two", ""))
		b.RecordContact(contactOf("a", "", "shop"))
		want("a fleet shares a token without a name")
		b.RecordContact(contactOf("b", "", "shop"))
		want("both machines run", "shop", "shop~a")
		time.Sleep(time.Hour)
		b.RecordContact(contactOf("b", "", "shop"))
		want("the first machine was replaced", "shop~a")
		renewed := contactOf("a", "", "shop")
		renewed.Caller.Token = "new"
		b.RecordContact(renewed)
		want("each machine has its own token")
	})
}

func TestReceiverWithoutARecordIsListed(t *testing.T) {
	b, last := newBook(), time.Now().Add(-time.Hour)
	b.RecordContact(contactOf("a", "", "shop"))
	sites := b.List(Surroundings{Receivers: map[string]Receiver{"a": {}, "b": {Token: "token-shop", Contact: last, Silent: true}, "c": {Contact: last}}})
	if len(sites) != 3 || sites[0].Name != "c" || sites[1].Name != "shop" || sites[1].Version == "" ||
		sites[2].Name != "shop~b" || !sites[2].Silent || !sites[2].LastContact.Equal(last) {
		t.Errorf("the sites are %+v", sites)
	}
}

// A restored snapshot has the collectors and the rights of a site, but no record of it.
func TestReceiverHasTheNameInItsGrant(t *testing.T) {
	table := fsm.Table{Grants: []fsm.Grant{{Token: "t", Site: "shop-5", Revision: 1}}}
	sites := newBook().List(Surroundings{Table: table, Receivers: map[string]Receiver{"id": {Token: "t", Contact: time.Now()}}})
	if len(sites) != 1 || sites[0].Name != "shop-5" || sites[0].Rights.State != httpapi.RightsPending {
		t.Errorf("the sites are %+v", sites)
	}
}
