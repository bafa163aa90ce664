package fsm

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"
)

// populatedReplica returns a replica with clusters, collectors, nodes, heartbeats and every kind of
// stored error.
func populatedReplica(tb testing.TB) *replica {
	r := newReplica(tb)
	r.must(
		NetworkInit{NetworkID: "4f5a2f4e-33b6-4cf1-b8d0-7a9a9f1c0001"},
		ClusterPut{Name: "keyed", Mode: ModeKey, Key: `^(<[^_]+>)_`, FailoverAfterMS: 1500},
		ClusterPut{Name: "empty", Mode: ModeOne},
		nodePut("i", "n", 0), nodePut("j", "m", 0), externalPut("e", 7), CollectorState{ID: "j", State: StateDraining},
		with(externalPut("client", 8), func(b *CollectorPut) { b.Cluster, b.Node, b.EveryMS = "keyed", "k", 1000 }),
		NodePut{Node{ID: "n", Name: "n1", HTTP: "n1.example:10088"}}, NodePut{Node{ID: "m", Name: "n2"}},
		Heartbeat{IDs: []CollectorID{"e"}},
	)
	r.mustFail(ErrInUse, ClusterDelete{Name: "c"})
	r.mustFail(ErrNotFound, ClusterDelete{Name: "none"})
	r.mustFail(ErrTaken, nodePut("i", "m", 1))
	r.mustFail(ErrInvalid, NodePut{})
	r.mustFail(ErrNoPort, with(nodePut("z", "n", 0), func(b *CollectorPut) { b.PortStart, b.SkipPorts = 65535, []int{65535} }))
	return r
}

// checkReplica checks that restoring a replica's snapshot yields an equal replica.
func checkReplica(tb testing.TB, r *replica) {
	tb.Helper()
	snapshot := r.snapshot()
	again := restored(tb, snapshot, r.index)
	if !bytes.Equal(again.snapshot(), snapshot) {
		tb.Fatalf("the restored replica has a different snapshot:\n%q\nwant\n%q", again.snapshot(), snapshot)
	}
	if !reflect.DeepEqual(again.s.index, r.s.index) {
		tb.Fatalf("the index is %+v, want %+v", r.s.index, again.s.index)
	}
	i, a := r.Hash()
	j, b := again.Hash()
	if i != j || a != b {
		tb.Fatalf("hash %x at %d, restored %x at %d", a, i, b, j)
	}
	if got, want := viewText(again.View()), viewText(r.View()); got != want || !maps.Equal(again.Beats(), r.Beats()) {
		tb.Fatalf("restored as\n%s\nwant\n%s", got, want)
	}
}

// The golden file represents existing snapshots. If the encoding changes, add a new format version
// with its own golden file; do not use -update.
func TestSnapshotEncodingMatchesGoldenFile(t *testing.T) {
	r := populatedReplica(t)
	file := golden(t, "snapshot-v1.bin", r.snapshot())
	again := restored(t, file, r.index)
	_, want := r.Hash()
	if _, got := again.Hash(); got != want {
		t.Errorf("the file has hash %x, want %x", got, want)
	}
	checkReplica(t, again)
}

func TestReadSnapshot(t *testing.T) {
	r := populatedReplica(t)
	v, beats, err := ReadSnapshot(bytes.NewReader(r.snapshot()))
	if err != nil || viewText(v) != viewText(r.View()) || !maps.Equal(beats, r.Beats()) || len(beats) != 2 {
		t.Errorf("unexpected result: %+v %v, %v", v, beats, err)
	}
	if want := (Beat{Last: noon.Add(11 * time.Second), Every: DefaultHeartbeat}); beats["e"] != want {
		t.Errorf("unexpected result: %+v", beats["e"])
	}
	if _, _, err := ReadSnapshot(strings.NewReader("")); !errors.Is(err, ErrBadSnapshot) {
		t.Error(err)
	}
}

func TestSnapshotIgnoresLaterCommands(t *testing.T) {
	r := populatedReplica(t)
	want := r.snapshot()
	snap, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	r.must(nodePut("i", "n", 9), CollectorDelete{ID: "e"}, NodeDelete{ID: "m"}, ClusterDelete{Name: "empty"}, Heartbeat{IDs: []CollectorID{"client"}})
	var sink memorySink
	if err := snap.Persist(&sink); err != nil || !bytes.Equal(sink.Bytes(), want) {
		t.Errorf("later commands changed the snapshot: %v", err)
	}
}

func TestFailedSnapshotIsCancelled(t *testing.T) {
	r := populatedReplica(t)
	size := len(r.snapshot())
	for _, limit := range []int{1, size / 2, size - 1} {
		snap, err := r.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		sink := memorySink{limit: limit}
		if err := snap.Persist(&sink); !errors.Is(err, errSinkFull) || !sink.cancelled || sink.closed {
			t.Errorf("limit of %d bytes: %v, cancelled %v, closed %v", limit, err, sink.cancelled, sink.closed)
		}
	}
}

func TestOversizedRecordIsNotWritten(t *testing.T) {
	f := New().s.freeze()
	f.Nodes = []Node{{ID: "n", Name: "n", HTTP: strings.Repeat("x", maxRecord)}}
	if _, err := f.write(io.Discard); err == nil {
		t.Error("an oversized record was written")
	}
}
