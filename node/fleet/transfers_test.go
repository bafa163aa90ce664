package fleet

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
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
