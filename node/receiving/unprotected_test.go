package receiving

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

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
		want Unprotected
	}{
		{"files of two outboxes", func() { publishFrom(&r, "old", id(older, 5)); publishFrom(&r, "new", id(newer, 5)) }, Unprotected{}},
		{"watermarks below them", func() { settle(older, 4); settle(newer, 4) }, Unprotected{}},
		{"a watermark after a query", func() { r.asked([]string{spool.ScopedKey("token", id(newer, 5))}); settle(newer, 5) }, Unprotected{}},
		{"a watermark without a query", func() { settle(older, 5) }, Unprotected{1, []string{"old"}}},
		{"further files", func() { publishFrom(&r, "old", id(older, 6)); publishFrom(&r, "new", id(newer, 6)) }, Unprotected{2, []string{"old"}}},
		{"curl and send", func() { publishFrom(&r, spool.UnknownSender, "x"); publishFrom(&r, "laptop", "send-a-1") }, Unprotected{4, []string{"laptop", "old"}}},
		{"send --wait", func() { r.asked([]string{spool.ScopedKey("token", "send-a-1")}) }, Unprotected{3, []string{"old"}}},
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
	want := Unprotected{maxEpochs + 10, []string{"n0", "n1", "n2", "n3", "n4"}}
	if got := r.unprotected(); !reflect.DeepEqual(got, want) || len(r.epochs) > maxEpochs {
		t.Errorf("%+v from %d epochs, want %+v", got, len(r.epochs), want)
	}
}
