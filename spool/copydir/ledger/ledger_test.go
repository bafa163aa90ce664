package ledger

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/connector"
)

// compactedLine has every field that a compaction writes.
const compactedLine = `{"format":1,"outbox":"box","head":3,"set_up":{"at":"2000-01-01T00:00:00Z","scope":"tree"},` +
	`"entries":[{"seq":1,"name":"a","at":7,"lane":"existing.large","to":["c@"],"later":true,"doubted":true},` +
	`{"seq":2,"name":"a","at":8,"lane":"repeat","to":["c@x"],"repeats":1,"follows":true}],` +
	`"records":{"c@x c@y":[{"key":"ca978112ca1bbdcafac231b39a23dc4d","digest":"2cf24dba5fb0a30e26e83b2ac5b9e29e",` +
	`"stamp":9,"size":5,"version":1,"absent_at":6,"read":true,"skipped":true,"missed":true,"unaccepted":"c@z",` +
	`"executable":true,"damage":{"found":true,"modified":4,"holders":"c@w"}}]},` +
	`"feeds":[{"target":"c@x","cursor":2,"settled":1,"joined":1,"left":2,"inbox":"disk","rollbacks":1,` +
	`"keeps_versions":true,"updates":true,"late":true,"machine":{"node":"n","disk":"d"},` +
	`"accepts":1,"fresh":true,"doubted":true,"omits_skipped":true,"due_from":1,` +
	`"delivered":{"large":1}},{"target":"c site","lane":"awaited","cursor":1}],` +
	`"dropped":[{"target":"c@v","files":1,"oldest":"2000-01-01T00:00:00Z","at":"2000-01-02T00:00:00Z"}],` +
	`"withheld":[{"file":"f","name":"a","version":1,"size":5,"digest":"2cf24dba5fb0a30e26e83b2ac5b9e29e",` +
	`"at":"2000-01-02T00:00:00Z","to":"c@x","written_at":"2000-01-01T00:00:00Z","unscanned":true,"lacks":"b"}],` +
	`"discarded":["ca978112ca1bbdcafac231b39a23dc4d"],"forgotten":"AAAAAQAAAAI="}`

func TestStoredFormatIsStable(t *testing.T) {
	want := connector.AppendLine(nil, compactedLine)
	r := newRig(t, want)
	r.must(r.Compact(t.Context()))
	got, err := io.ReadAll(io.NewSectionReader(r.log.file, 0, r.log.size))
	r.must(err)
	if !bytes.Equal(got, want) {
		t.Errorf("got  %swant %s", got, want)
	}
}

func TestRecordStaysSmall(t *testing.T) {
	if size := reflect.TypeFor[Record]().Size(); size > 72 {
		t.Errorf("a record has %d bytes, want at most 72; each byte costs a megabyte for a million files", size)
	}
}

func TestTombstonesAreBounded(t *testing.T) {
	l := newLedger(nil)
	const last = 3*maxTombstones + 10
	for i := range last + 1 {
		l.AddTombstone(Record{Key: SumOf(fmt.Sprint(i))})
	}
	_, hasRecent := l.Tombstone(SumOf(fmt.Sprint(last - maxTombstones + 100)))
	if size := len(l.tombstones.encode()); size > 2*maxTombstones*tombstoneBytes || !hasRecent {
		t.Errorf("%d bytes; has a recent name: %t", size, hasRecent)
	}
}
