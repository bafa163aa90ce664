package fsm

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

var updateGolden = flag.Bool("update", false, "write golden files anew")

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// replica is an FSM with a log index that advances with each command.
type replica struct {
	*FSM
	tb    testing.TB
	index uint64
}

func newReplica(tb testing.TB) *replica { return &replica{FSM: New(), tb: tb} }

// entry creates a log entry without applying it.
func (r *replica) entry(c Command) *raft.Log {
	r.tb.Helper()
	data, err := c.Encode()
	if err != nil {
		r.tb.Fatal(err)
	}
	r.index++
	return &raft.Log{Index: r.index, Data: data}
}

// run applies one command.
func (r *replica) run(c Command) (Result, error) {
	r.tb.Helper()
	entry := r.entry(c)
	out := r.Apply(entry).(*Outcome)
	return out.Result, out.Err
}

// do applies a body with a new request id. Its time is noon plus one second per log index.
func (r *replica) do(b Body) (Result, error) {
	r.tb.Helper()
	return r.run(Command{ReqID: fmt.Sprintf("req-%d", r.index+1), Time: noon.Add(time.Duration(r.index+1) * time.Second), Actor: "n1", Body: b})
}

func (r *replica) must(bodies ...Body) Result {
	r.tb.Helper()
	var res Result
	for _, b := range bodies {
		var err error
		if res, err = r.do(b); err != nil {
			r.tb.Fatalf("%#v: %v", b, err)
		}
	}
	return res
}

// mustFail applies a body and checks that it fails without changing the state.
func (r *replica) mustFail(want error, b Body) {
	r.tb.Helper()
	before := r.encodeWithoutRequests()
	res, err := r.do(b)
	if !errors.Is(err, want) || res.Changed {
		r.tb.Errorf("%#v: %+v, %v, want %v", b, res, err, want)
	}
	if after := r.encodeWithoutRequests(); !bytes.Equal(before, after) {
		r.tb.Errorf("%#v: failed with %v but changed the state from\n%s\nto\n%s", b, err, before, after)
	}
}

// encodeWithoutRequests encodes the state without the applied index and the request outcomes, which
// every command changes.
func (r *replica) encodeWithoutRequests() []byte {
	z := r.s.freeze()
	z.Applied, z.requests = 1<<60, nil
	return mustWrite(r.tb, z)
}

func mustWrite(tb testing.TB, z frozenState) []byte {
	tb.Helper()
	var b bytes.Buffer
	if _, err := z.write(&b); err != nil {
		tb.Fatal(err)
	}
	return b.Bytes()
}

// snapshot takes a snapshot the way raft does.
func (r *replica) snapshot() []byte {
	r.tb.Helper()
	snap, err := r.Snapshot()
	if err != nil {
		r.tb.Fatal(err)
	}
	defer snap.Release()
	var sink memorySink
	if err := snap.Persist(&sink); err != nil || !sink.closed || sink.cancelled {
		r.tb.Fatalf("persist: %v, closed %v, cancelled %v", err, sink.closed, sink.cancelled)
	}
	return sink.Bytes()
}

// restored returns a new replica that starts from a snapshot.
func restored(tb testing.TB, snapshot []byte, index uint64) *replica {
	tb.Helper()
	r := newReplica(tb)
	if err := r.Restore(io.NopCloser(bytes.NewReader(snapshot))); err != nil {
		tb.Fatal(err)
	}
	r.index = index
	return r
}

// mustCollector returns a collector from the table, or fails the test.
func (r *replica) mustCollector(id CollectorID) Collector {
	r.tb.Helper()
	c, ok := r.View().Table.Collector(id)
	if !ok {
		r.tb.Fatalf("no collector %s", id)
	}
	return c
}

// memorySink is an in-memory raft.SnapshotSink. It fails after limit bytes, unless limit is 0.
type memorySink struct {
	bytes.Buffer
	limit             int
	closed, cancelled bool
}

var errSinkFull = errors.New("no room")

func (s *memorySink) Write(b []byte) (int, error) {
	if s.limit > 0 && s.Len()+len(b) > s.limit {
		return 0, errSinkFull
	}
	return s.Buffer.Write(b)
}

func (s *memorySink) ID() string    { return "memory" }
func (s *memorySink) Close() error  { s.closed = true; return nil }
func (s *memorySink) Cancel() error { s.cancelled = true; return nil }

// golden compares got with a file in testdata, or writes the file with -update.
func golden(t *testing.T, name string, got []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *updateGolden {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("%v (run with -update)", err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs:\n%q\nwant\n%q", name, got, want)
	}
	return want
}

// nodePut returns a registration by a node, and externalPut returns one by an external service.
func nodePut(id CollectorID, node string, port int) CollectorPut {
	return CollectorPut{ID: id, Cluster: "c", Node: node, Address: "10.0.0.1", Port: port}
}

func externalPut(id CollectorID, port int) CollectorPut {
	return CollectorPut{ID: id, Cluster: "c", Address: "10.0.0.9", Port: port, External: true}
}
