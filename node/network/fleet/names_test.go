package fleet

import (
	"encoding/json"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// record lets a second pass before each contact.
func record(b *Book, contacts ...httpapi.SiteContact) {
	for _, c := range contacts {
		time.Sleep(time.Second)
		b.RecordContact(c)
	}
}

// exchange shares all records in both directions.
func exchange(a, b *Book) {
	ofA, ofB := recordsOf(a), recordsOf(b)
	a.Merge(ofB)
	b.Merge(ofA)
}

// withoutNameRequests returns the records as a member that does not know requests passes them on.
func withoutNameRequests(t *testing.T, records []httpapi.SiteRecord) (older []httpapi.SiteRecord) {
	t.Helper()
	var fields []map[string]json.RawMessage
	convert := func(from, to any) {
		raw, err := json.Marshal(from)
		if err == nil {
			err = json.Unmarshal(raw, to)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	convert(records, &fields)
	for _, one := range fields {
		delete(one, "claim")
		delete(one, "token_claim")
	}
	convert(fields, &older)
	return older
}

func TestThreatOlderSiteCannotTakeANameLater(t *testing.T) {
	type contacts = []httpapi.SiteContact
	holder := contactOf("b", "shop", "")
	withoutReport := func(c httpapi.SiteContact) httpapi.SiteContact {
		c.Report, c.Serial = nil, ""
		return c
	}
	for name, steps := range map[string]contacts{
		"by a rename":              {contactOf("a", "van", ""), holder, contactOf("a", "shop", "")},
		"by returning to the name": {contactOf("a", "shop", ""), contactOf("a", "van", ""), holder, contactOf("a", "shop", "")},
		"after hiding the name":    {contactOf("a", "shop", ""), contactOf("a", "", ""), holder, contactOf("a", "shop", "")},
		"with its first report":    {withoutReport(contactOf("a", "", "")), holder, contactOf("a", "shop", "")},
		"with an unnamed token":    {contactOf("a", "shop", "van"), holder, withoutReport(contactOf("a", "", ""))},
		"if the holder's token loses its name": {
			contactOf("b", "shop", "shop"), contactOf("a", "shop", ""), holder,
		},
		"if the holder got the newer token": {
			contactOf("b", "shop", ""), contactOf("a", "", "shop"), contactOf("b", "shop", "shop"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				direct, behindOlderMember, stale, late, restarted := newBook(), newBook(), newBook(), newBook(), newBook()
				for i, c := range steps {
					record(direct, c)
					behindOlderMember.Merge(withoutNameRequests(t, recordsOf(direct)))
					direct.Merge(withoutNameRequests(t, recordsOf(behindOlderMember)))
					if i == 0 {
						stale.Merge(recordsOf(direct))
					}
				}
				exchange(stale, direct)
				late.Merge(withoutNameRequests(t, recordsOf(direct)))
				if name != "with its first report" { // no request precedes the first name, so the two records cannot be told apart
					exchange(late, direct)
					wantSites(t, late, "shop=b", "shop~a=a")
				}
				path := filepath.Join(t.TempDir(), "sites.json")
				if err := direct.Save(path, "net"); err != nil {
					t.Fatal(err)
				}
				if err := restarted.Load(path, "net"); err != nil {
					t.Fatal(err)
				}
				for _, b := range []*Book{direct, behindOlderMember, stale, restarted} {
					wantSites(t, b, "shop=b", "shop~a=a")
				}
				_, before, _ := direct.since(0)
				exchange(stale, direct)
				exchange(restarted, direct)
				if _, after, _ := direct.since(0); after != before {
					t.Error("members keep changing each other's records")
				}
			})
		})
	}
}

// The other member has missed the holder's rename, or has lost its records. The rival reaches it first.
func TestSiteKeepsItsNameAtAMemberThatMissedItsNameRequest(t *testing.T) {
	for _, knowsFormerName := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			one, other := newBook(), newBook()
			if record(one, contactOf("b", "van", "")); knowsFormerName {
				exchange(one, other)
			}
			record(one, contactOf("b", "shop", ""))
			record(other, contactOf("a", "shop", ""), contactOf("b", "shop", ""))
			exchange(one, other)
			wantSites(t, one, "shop=b", "shop~a=a")
			wantSites(t, other, "shop=b", "shop~a=a")
		})
	}
}

func TestThreatRemovedSiteDoesNotRegainItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, stale := newBook(), newBook()
		record(one, contactOf("a", "shop", ""))
		exchange(one, stale)
		one.Remove("a")
		record(one, contactOf("b", "shop", ""), contactOf("a", "shop", ""))
		exchange(one, stale)
		wantSites(t, one, "shop=b", "shop~a=a")
		wantSites(t, stale, "shop=b", "shop~a=a")
	})
}

func TestThreatSlowClockDoesNotBackdateANameRequest(t *testing.T) {
	var fromTheFuture []httpapi.SiteRecord
	synctest.Test(t, func(t *testing.T) {
		ahead := newBook()
		time.Sleep(time.Hour)
		record(ahead, contactOf("b", "shop", ""))
		fromTheFuture = recordsOf(ahead)
	})
	synctest.Test(t, func(t *testing.T) {
		behind := newBook()
		behind.Merge(fromTheFuture)
		record(behind, contactOf("a", "shop", ""))
		wantSites(t, behind, "shop=b", "shop~a=a")
	})
}

func TestRecordsWithoutNameRequestsKeepTheirNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, upgraded := newBook(), newBook()
		record(older, contactOf("b", "shop", ""), contactOf("a", "shop", ""), contactOf("b", "shop", ""))
		upgraded.Merge(withoutNameRequests(t, recordsOf(older)))
		wantSites(t, upgraded, "shop=b", "shop~a=a")
	})
}
