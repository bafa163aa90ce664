//go:build unix

package inbox

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

var testSender = spool.Sender{Proof: spool.ProofToken, Token: "0123456789abcdef", Name: "shop", Node: "n"}

func TestProvenanceFollowsTheFlags(t *testing.T) {
	for _, r := range []row{{key: mustKey(t, testID(1))}, {key: mustKey(t, testID(1)), inOrder: true}, {key: mustKey(t, "foreign")}, {key: mustKey(t, "")}} {
		r.name, r.publishedAs = "a", "a"
		old := r.encode()
		r.provenance = Provenance{At: time.UnixMicro(1234567), Sender: testSender, Hops: "x, y", PossibleDuplicate: true}
		got, err := decodeRow(r.key, r.encode())
		if err != nil || got.provenance != r.provenance || got.inOrder != r.inOrder || got.ownerUnknown {
			t.Errorf("got %+v, %v; want %+v", got, err, r)
		}
		if !strings.HasPrefix(string(r.encode()), string(old[:len(old)-crcBytes])) {
			t.Errorf("%s: the provenance has changed the fields before it", r.key)
		}
	}
}

func TestFileIsReportedBeforeItsReceiptAndAgainByRecovery(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	var published, unconfirmed []Publication
	var last Publication
	var current *staging
	observe := func(c *Config) {
		c.Published = func(all []Publication) {
			if published = append(published, all...); len(current.result) > 0 {
				t.Error("the receipt precedes the report")
			}
		}
		c.Recovered = func(l Publication, u []Publication) { last, unconfirmed = l, u }
	}
	in := mustFaultInbox(t, dir, fd, observe)
	for i, name := range []string{"a", "b"} {
		a := arrival(testID(uint64(1+i)), name, "text")
		a.Sender, a.Hops = testSender, "x"
		current = mustBegin(t, in, a).(*staging)
		mustFill(t, current, "text")
		if _, err := current.Publish(); err != nil {
			t.Fatal(err)
		}
	}
	in.publisher.workMu.Lock()
	in.publisher.published = nil // as after a kill, the last row stays PREPARED
	in.publisher.workMu.Unlock()
	mustClose(t, in)
	mustFaultInbox(t, dir, fd, observe)
	want(t, "last", last, published[0])
	if len(unconfirmed) != 1 || unconfirmed[0].Name != "b" || unconfirmed[0].Sender != testSender || unconfirmed[0].Hops != "x" ||
		unconfirmed[0].At.After(published[1].At) || unconfirmed[0].At.Before(published[0].At) {
		t.Errorf("got %+v, want %+v", unconfirmed, published[1])
	}
}
