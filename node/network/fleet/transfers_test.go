package fleet

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestMembersAgreeOnTheLastTransfersOfASite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		polled, other, restarted := newBook(), newBook(), newBook()
		polled.RecordContact(contactOf("a", "shop", ""))
		other.Merge(recordsOf(polled))
		sent, received := time.Now(), time.Now().Add(time.Second)
		_, serial, _ := other.since(0)
		other.RecordTransfer("a", sent, time.Time{})
		other.RecordTransfer("a", sent.Add(-time.Hour), time.Time{})
		other.RecordTransfer("member", sent, received)
		changes, _, _ := other.since(serial)
		polled.RecordTransfer("a", time.Time{}, received)
		polled.RecordContact(contactOf("a", "shop", ""))
		other.Merge(recordsOf(polled)) // a later contact that lacks the sent file
		polled.Merge(changes)          // an earlier contact that has it
		path := filepath.Join(t.TempDir(), "sites.json")
		if err := errors.Join(polled.Save(path, "net"), restarted.Load(path, "net")); err != nil {
			t.Fatal(err)
		}
		for i, b := range []*Book{polled, other, restarted} {
			got := b.List(Surroundings{})
			if len(got) != 1 || got[0].LastSent == nil || !got[0].LastSent.Equal(sent) || got[0].LastReceived == nil || !got[0].LastReceived.Equal(received) {
				t.Errorf("book %d lists %+v", i, got)
			}
		}
	})
}

func TestSiteKeepsItsLastTransfersWithANewDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, before, after := newBook(), time.Now().Add(-time.Hour), time.Now()
		for _, device := range []string{"old", "new"} {
			c := contactOf(device, "shop", "")
			c.Caller = httpapi.Caller{Token: device, Site: "shop", Expires: after.Add(time.Hour)}
			b.RecordContact(c)
		}
		b.RecordTransfer("old", before, before)
		b.RecordTransfer("new", time.Time{}, after)
		got := b.List(Surroundings{Table: fsm.Table{Revoked: []string{"old"}}})
		if len(got) != 1 || got[0].NodeID != "new" || got[0].LastSent == nil || !got[0].LastSent.Equal(before) || !got[0].LastReceived.Equal(after) {
			t.Errorf("got %+v", got)
		}
	})
}
