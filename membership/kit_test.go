package membership

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// nodeID returns the id of the i-th node of a test.
func nodeID(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i) }

const (
	networkX = "11111111-0000-4000-8000-000000000000"
	networkY = "22222222-0000-4000-8000-000000000000"
)

func testMeta(i int) Meta {
	return Meta{NodeID: nodeID(i), Name: fmt.Sprintf("n%d", i), Incarnation: 1, HTTPPort: 10088, RaftPort: 10089, Level: 1}
}

// address returns the initial address of the i-th node of a test.
func address(i int) string { return fmt.Sprintf("10.%d.%d.1:10090", i/256, i%256) }

// testNetwork runs pools on an in-memory network inside a synctest bubble.
type testNetwork struct {
	t     *testing.T
	net   *fakeNetwork
	seeds []string
	log   *logBuffer
}

func newTestNetwork(t *testing.T, seeds ...string) *testNetwork {
	// This cleanup runs after the pools are closed. memberlist's last probes end only by timeout,
	// and the bubble's clock stops when the test ends.
	t.Cleanup(func() { time.Sleep(10 * time.Second) })
	return &testNetwork{t: t, net: newFakeNetwork(), seeds: seeds, log: &logBuffer{}}
}

// open starts the i-th node at an address. change may modify its configuration.
func (l *testNetwork) open(i int, at string, change func(*Config)) *Pool {
	l.t.Helper()
	c := Config{Meta: testMeta(i), Seeds: l.seeds, transport: l.net.transport(at), Logger: l.log.logger(fmt.Sprintf("n%d", i))}
	if change != nil {
		change(&c)
	}
	p, err := Open(l.t.Context(), c)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() {
		if err := p.Close(context.Background()); err != nil {
			l.t.Error(err)
		}
	})
	return p
}

// form starts nodes 1 to n and waits until all see each other.
func (l *testNetwork) form(n int) []*Pool {
	l.t.Helper()
	var pools []*Pool
	for i := 1; i <= n; i++ {
		pools = append(pools, l.open(i, address(i), nil))
	}
	l.within(time.Minute, "all see each other", func() bool { return allSee(pools, n) })
	return pools
}

// formQuiet is like form, but also waits until the join messages are no longer retransmitted,
// because a late join message would make a suspect member count as alive again.
func (l *testNetwork) formQuiet(n int) []*Pool {
	l.t.Helper()
	pools := l.form(n)
	time.Sleep(2 * time.Second)
	return pools
}

// within waits until cond is true and returns the time that this took. After limit, it fails the
// test and prints the log.
func (l *testNetwork) within(limit time.Duration, what string, cond func() bool) time.Duration {
	l.t.Helper()
	return nodetest.Within(l.t, limit, what, func() (bool, string) {
		if synctest.Wait(); cond() {
			return true, ""
		}
		return false, l.log.tail(40)
	})
}

// propagationLimit is the time within which all nodes of a larger network learn of a change. That
// usually takes up to 400 ms. Gossip is random, though: in one of several thousand trials, a node
// learns of the change only from the next full state exchange.
const propagationLimit = pushPullInterval + time.Second

// allSee reports whether each of the pools sees n members, all alive.
func allSee(pools []*Pool, n int) bool {
	return !slices.ContainsFunc(pools, func(p *Pool) bool { return alive(p) != n })
}

// alive counts the reachable members, including p's own node.
func alive(p *Pool) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.table.reachable()
	if p.table.self.Reachable() {
		n++
	}
	return n
}

// member returns the i-th node as seen by p, or the zero Member if p does not know it.
func member(p *Pool, i int) Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	if nodeID(i) == p.table.self.NodeID {
		return p.table.self
	}
	if p.table.others[nodeID(i)] == nil {
		return Member{}
	}
	all := p.table.members()
	return all[slices.IndexFunc(all, func(m Member) bool { return m.NodeID == nodeID(i) })]
}

// state returns the state of the i-th node as seen by p.
func state(p *Pool, i int) State { return member(p, i).State }

// reasonOf returns why p rejects the i-th node, or "" if it does not.
func reasonOf(p *Pool, i int) string {
	for _, r := range p.Refusals() {
		if r.NodeID == nodeID(i) {
			return r.Reason
		}
	}
	return ""
}

// logBuffer collects log output.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) logger(node string) *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelInfo})).With("node", node)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func (l *logBuffer) tail(n int) string {
	lines := strings.Split(strings.TrimSpace(l.String()), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
