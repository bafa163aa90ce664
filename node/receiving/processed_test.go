package receiving

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// An error makes a sender repeat its query. A collector that denied the setting would make the sender
// forget its receipts instead.
func TestInboxThatCannotAnswerKeepsItsSetting(t *testing.T) {
	for _, stalled := range []bool{false, true} {
		for _, setting := range []config.Acknowledge{config.AcknowledgePublished, config.AcknowledgeProcessed} {
			r := &role{cfg: config.Collector{Acknowledge: setting}}
			r.inbox.Store(inbox.Unavailable(diskguard.ErrOpening))
			r.stalled.Store(stalled)
			box := r.endpoint()
			_, statesErr := box.States([]string{"a"})
			_, knowsErr := box.Knows("a")
			if box.AcknowledgesProcessed() != (setting == config.AcknowledgeProcessed) ||
				!errors.Is(statesErr, spool.ErrUnavailable) || !errors.Is(knowsErr, spool.ErrUnavailable) {
				t.Errorf("%s, stalled %t: acknowledges %t, States: %v, Knows: %v", setting, stalled, box.AcknowledgesProcessed(), statesErr, knowsErr)
			}
		}
	}
}

func TestEachThatCannotTrackFilesIsReportedOnlyWithTheSetting(t *testing.T) {
	in := mustOpen(t, "a")
	r := in.all()[0]
	r.each.status.Store(&EachStatus{Counts: each.Counts{WithoutNotes: true, Outputs: 2, Chain: each.ChainStatus{Unprotected: "no hard links"}}})
	if s := in.Statuses()[0]; len(s.Issues)+len(s.Notes) > 0 {
		t.Errorf("without the setting: %+v, %q", s.Issues, s.Notes)
	}
	r.cfg.Acknowledge = config.AcknowledgeProcessed
	s := in.Statuses()[0]
	if len(s.Issues) != 2 || !strings.Contains(s.Issues[0].Remedy, "converts its journal") || s.Issues[1].Files != 2 ||
		len(s.Notes) != 1 || !strings.Contains(s.Notes[0], "no hard links") {
		t.Errorf("with the setting: %+v, %q", s.Issues, s.Notes)
	}
}

func TestQueryStopsWaitingForAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		known, err := unlessStalled(new(disk.Monitor), func() (bool, error) { <-hung; return true, nil })
		if known || !errors.Is(err, spool.ErrUnavailable) {
			t.Errorf("got %t, %v", known, err)
		}
	})
}

func publishFrom(r *retentionObserver, sender, key string) {
	r.published(inbox.Publication{Receipt: spool.Receipt{ID: key}}, func(inbox.Publication) string { return sender })
}

func TestSendersThatRetainNothingAreRecognized(t *testing.T) {
	var r retentionObserver
	older, newer := spool.NewSpoolID(), spool.NewSpoolID()
	id := func(s spool.SpoolID, seq uint64) string { return spool.ID{Spool: s, Epoch: 1, Seq: seq}.String() }
	settle := func(s spool.SpoolID, seq uint64) { r.settled(s, []spool.Watermark{{Epoch: 1, Seq: seq}}) }
	for _, step := range []struct {
		name string
		do   func()
		want httpapi.Unprotected
	}{
		{"files of two outboxes", func() { publishFrom(&r, "old", id(older, 5)); publishFrom(&r, "new", id(newer, 5)) }, httpapi.Unprotected{}},
		{"watermarks below them", func() { settle(older, 4); settle(newer, 4) }, httpapi.Unprotected{}},
		{"a watermark after a query", func() { r.asked([]string{spool.ScopedKey("token", id(newer, 5))}); settle(newer, 5) }, httpapi.Unprotected{}},
		{"a watermark without a query", func() { settle(older, 5) }, httpapi.Unprotected{Files: 1, Senders: []string{"old"}}},
		{"further files", func() { publishFrom(&r, "old", id(older, 6)); publishFrom(&r, "new", id(newer, 6)) }, httpapi.Unprotected{Files: 2, Senders: []string{"old"}}},
		{"curl and send", func() { publishFrom(&r, spool.UnknownSender, "x"); publishFrom(&r, "laptop", "send-a-1") }, httpapi.Unprotected{Files: 4, Senders: []string{"laptop", "old"}}},
		{"send --wait", func() { r.asked([]string{spool.ScopedKey("token", "send-a-1")}) }, httpapi.Unprotected{Files: 3, Senders: []string{"old"}}},
	} {
		if step.do(); !reflect.DeepEqual(r.unprotected(), step.want) {
			t.Fatalf("after %s: %+v, want %+v", step.name, r.unprotected(), step.want)
		}
	}
}

func TestUnaskedFilesAreBoundedAndKeepTheirCount(t *testing.T) {
	var r retentionObserver
	for i := range maxUnasked + 10 {
		publishFrom(&r, "laptop", fmt.Sprint("key-", i))
	}
	if got := r.unprotected(); got.Files != maxUnasked+10 || len(r.unasked) > maxUnasked {
		t.Errorf("%+v from %d idempotency keys", got, len(r.unasked))
	}
}

func TestRetentionIsBoundedAndKeepsItsCount(t *testing.T) {
	var r retentionObserver
	id := spool.ID{Spool: spool.NewSpoolID(), Seq: 1}
	for id.Epoch = range uint64(maxEpochs + 10) {
		publishFrom(&r, fmt.Sprint("n", id.Epoch%10), id.String())
		r.settled(id.Spool, []spool.Watermark{{Epoch: id.Epoch, Seq: spool.Closed}})
	}
	want := httpapi.Unprotected{Files: maxEpochs + 10, Senders: []string{"n0", "n1", "n2", "n3", "n4"}}
	if got := r.unprotected(); !reflect.DeepEqual(got, want) || len(r.epochs) > maxEpochs {
		t.Errorf("%+v from %d epochs, want %+v", got, len(r.epochs), want)
	}
}
