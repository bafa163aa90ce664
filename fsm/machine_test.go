package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

func TestUnknownCommandStopsTheReplicaPermanently(t *testing.T) {
	for name, data := range map[string][]byte{
		"newer kind": sign(200, 1, `{"req_id":"r","time_ms":1,"body":{}}`),
		"damaged":    []byte("garbage"),
		"empty":      nil,
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplica(t)
			r.must(nodePut("i", "n", 1))
			snapshot, before, changed := r.snapshot(), r.View(), r.Changed()
			out := r.Apply(&raft.Log{Index: 2, Data: data}).(*Outcome)
			if !errors.Is(out.Err, ErrUnknownCommand) || !errors.Is(r.Failed(), ErrUnknownCommand) || !strings.Contains(out.Err.Error(), "log entry 2") {
				t.Fatalf("Apply returned %v and Failed returned %v", out.Err, r.Failed())
			}
			refuses := func() {
				t.Helper()
				if _, err := r.do(nodePut("j", "n", 2)); !errors.Is(err, ErrUnknownCommand) {
					t.Errorf("later command: got %v, want ErrUnknownCommand", err)
				}
				if _, err := r.Snapshot(); !errors.Is(err, ErrUnknownCommand) {
					t.Errorf("later snapshot: got %v, want ErrUnknownCommand", err)
				}
			}
			refuses()
			if after := r.View(); !reflect.DeepEqual(before, after) || isClosed(changed) {
				t.Errorf("the state changed to %+v", after)
			}
			if err := r.Restore(io.NopCloser(bytes.NewReader(snapshot))); err != nil {
				t.Fatal(err)
			}
			refuses()
		})
	}
}

func TestRejectedCommandDoesNotStopTheReplica(t *testing.T) {
	r := newReplica(t)
	r.mustFail(ErrNotFound, NodeDelete{ID: "none"})
	if err := r.Failed(); err != nil {
		t.Error(err)
	}
}

func TestNonCommandEntriesAreIgnored(t *testing.T) {
	r := newReplica(t)
	r.must(nodePut("i", "n", 1))
	index, sum := r.Hash()
	for _, kind := range []raft.LogType{raft.LogNoop, raft.LogBarrier, raft.LogConfiguration} {
		if out := r.Apply(&raft.Log{Index: 2, Type: kind, Data: []byte("x")}).(*Outcome); *out != (Outcome{}) {
			t.Errorf("%v: %+v", kind, out)
		}
	}
	if i, s := r.Hash(); i != index || s != sum || r.Failed() != nil {
		t.Errorf("the state changed: %d %v", i, r.Failed())
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestChanged(t *testing.T) {
	for _, tc := range []struct {
		name   string
		body   Body
		closed bool
	}{
		{"table", nodePut("j", "n", 2), true},
		{"node", NodePut{Node{ID: "m", Name: "m"}}, true},
		{"network", NetworkInit{NetworkID: "net"}, true},
		{"no change", nodePut("i", "n", 1), false},
		{"heartbeat", Heartbeat{IDs: []CollectorID{"e"}}, false},
		{"repeated external registration", externalPut("e", 3), false},
		{"error", CollectorDelete{ID: "none"}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newReplica(t)
			r.must(nodePut("i", "n", 1), externalPut("e", 3))
			changed := r.Changed()
			_, _ = r.do(tc.body) // one case fails on purpose
			if isClosed(changed) != tc.closed {
				t.Errorf("channel closed = %v, want the opposite", isClosed(changed))
			}
			if tc.closed && isClosed(r.Changed()) {
				t.Error("the next channel is closed as well")
			}
		})
	}
	t.Run("restore", func(t *testing.T) {
		r := newReplica(t)
		snapshot, changed := r.snapshot(), r.Changed()
		if err := r.Restore(io.NopCloser(bytes.NewReader(snapshot))); err != nil || !isClosed(changed) {
			t.Errorf("%v, closed %v", err, isClosed(changed))
		}
	})
}

// No command may modify a view that was taken earlier.
func TestViewsNeverChange(t *testing.T) {
	type kept struct {
		view View
		text string
	}
	r := newReplica(t)
	var views []kept
	keep := func() {
		v := r.View()
		views = append(views, kept{v, viewText(v)})
	}
	keep()
	for _, b := range []Body{
		NetworkInit{NetworkID: "net"}, nodePut("b", "n", 1), nodePut("d", "n", 2), nodePut("a", "m", 3), nodePut("c", "m", 4),
		nodePut("b", "n", 5), CollectorState{ID: "c", State: StateDraining}, externalPut("e", 6), CollectorDelete{ID: "a"},
		with(nodePut("b", "n", 5), func(b *CollectorPut) { b.Cluster = "x" }), ClusterPut{Name: "c", Mode: ModeKey, Key: "k"},
		NodePut{Node{ID: "n", Name: "n1"}}, NodePut{Node{ID: "m", Name: "m1"}}, NodePut{Node{ID: "m", Name: "m2"}},
		NodeDelete{ID: "m"}, CollectorDelete{ID: "b"}, ClusterDelete{Name: "x"}, nodePut("z", "n", 7), NodeDelete{ID: "n"},
	} {
		r.must(b)
		keep()
	}
	for i, k := range views {
		if got := viewText(k.view); got != k.text {
			t.Errorf("view %d changed from\n%s\nto\n%s", i, k.text, got)
		}
	}
}

func viewText(v View) string {
	text := fmt.Sprint(v.Applied, v.NetworkID, v.Table.Index, v.Nodes, v.Tokens, v.Table.Revoked)
	for _, name := range v.Table.Names() {
		text += fmt.Sprintf("\n%+v", v.Table.Clusters[name])
	}
	return text
}

func TestViewWithoutChangeDoesNotAllocate(t *testing.T) {
	r := newReplica(t)
	r.must(nodePut("i", "n", 1))
	r.View()
	if n := testing.AllocsPerRun(100, func() { r.View() }); n != 0 {
		t.Errorf("View made %v allocations, want 0", n)
	}
}

// One command removes both collectors of a node, and another moves a collector between clusters. A
// goroutine that takes views must see each command completely or not at all.
func TestReadersSeeNoPartialChange(t *testing.T) {
	r := newReplica(t)
	mover := func(i int) Body {
		return with(nodePut("mover", "m", 1), func(b *CollectorPut) { b.Cluster = ClusterName(fmt.Sprint("m", i%3)) })
	}
	r.must(mover(0))
	done := make(chan struct{})
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for !isClosed(done) {
				checkConsistent(t, r.View())
				r.Hash()
				r.Beats()
				_ = r.Failed()
			}
		})
	}
	for i := range 300 {
		r.must(mover(i), nodePut("a", "n", 2), with(nodePut("b", "n", 3), func(b *CollectorPut) { b.Cluster = "d" }))
		r.must(NodeDelete{ID: "n"})
	}
	close(done)
	wg.Wait()
}

func checkConsistent(t *testing.T, v View) {
	movers := 0
	for name, c := range v.Table.Clusters {
		for _, m := range c.Collectors {
			if m.Cluster != name {
				t.Errorf("collector %s is listed under the wrong cluster %s", m.ID, name)
			}
			if m.ID == "mover" {
				movers++
			}
		}
	}
	_, a := v.Table.Collector("a")
	_, b := v.Table.Collector("b")
	if movers != 1 || b && !a || v.Table.Index > v.Applied {
		t.Errorf("%d movers, a %v, b %v, table %d of %d", movers, a, b, v.Table.Index, v.Applied)
	}
}

func TestOutcomeBelongsToTheCaller(t *testing.T) {
	r := newReplica(t)
	entry := r.entry(Command{ReqID: "one", Time: noon, Body: nodePut("i", "n", 1)})
	first := r.Apply(entry).(*Outcome)
	want := *first
	*first = Outcome{Err: errors.New("spoiled")}
	entry.Index = 2
	second := r.Apply(entry).(*Outcome)
	if *second != want {
		t.Errorf("%+v, want %+v", second, want)
	}
	*second = Outcome{}
	if got := restored(t, r.snapshot(), 2).Apply(entry).(*Outcome); *got != want {
		t.Errorf("after a restore: %+v", got)
	}
}

func TestHashCoversEverything(t *testing.T) {
	seen := map[[32]byte]string{}
	note := func(what string, r *replica) {
		index, sum := r.Hash()
		if index != r.index {
			t.Errorf("%s: Hash returned index %d, want %d", what, index, r.index)
		}
		if other, ok := seen[sum]; ok {
			t.Errorf("%s and %s have the same hash", what, other)
		}
		seen[sum] = what
	}
	r := newReplica(t)
	note("nothing", r)
	for _, b := range []Body{
		NetworkInit{NetworkID: "net"}, ClusterPut{Name: "c"}, externalPut("e", 1), Heartbeat{IDs: []CollectorID{"e"}}, NodePut{Node{ID: "n", Name: "n1"}},
		CollectorState{ID: "e", State: StateDraining},
	} {
		r.must(b)
		note(fmt.Sprintf("%#v", b), r)
	}
	var file bytes.Buffer
	sum, err := r.s.freeze().write(&file)
	if _, h := r.Hash(); err != nil || h != sum || !bytes.HasSuffix(file.Bytes(), sum[:]) {
		t.Error("Hash differs from the digest at the end of the snapshot")
	}
}
