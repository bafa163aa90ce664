package systemtest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// chaosPace is the interval at which each cluster gets a new file.
const chaosPace = 40 * time.Millisecond

// oracle produces numbered files for each cluster and reads every configured inbox. It never
// consults the table. The senders take turns, so file i comes from sender i % len(senders).
type oracle struct {
	w       *world
	senders []*node
	inboxes []*watchedInbox
	files   atomic.Int64 // per cluster; files below this number are in the outboxes
	stop    func()       // stops producing files

	forbidden     *watchedInbox // the inbox whose node has lost its right, or nil
	forbiddenFrom int           // the first file that was produced after that
}

// watchedInbox is a configured inbox. A fault can replace its directory with an empty one, like a
// new disk, so it has one reader for each directory.
type watchedInbox struct {
	*inbox
	node    *node
	readers []*reader
}

// startOracle starts reading the inboxes of the world and producing files.
func startOracle(w *world, seed uint64, senders []*node) *oracle {
	o := &oracle{w: w, senders: senders}
	for _, n := range w.nodes {
		for _, in := range n.inboxes {
			o.inboxes = append(o.inboxes, &watchedInbox{inbox: in, node: n, readers: []*reader{readInbox(w.t, in.dir, takeAll)}})
		}
	}
	producers := make([][]*producer, len(senders))
	for i := range chaosClusters {
		series := newSamples(seed + uint64(i))
		for j, n := range senders {
			producers[j] = append(producers[j], newProducer(w.t, n.outboxes[i].dir, series))
		}
	}
	var wg sync.WaitGroup
	stopping := make(chan struct{})
	wg.Go(func() { o.produceLoop(producers, stopping) })
	o.stop = sync.OnceFunc(func() { close(stopping); wg.Wait() })
	w.t.Cleanup(o.stop)
	return o
}

func (o *oracle) produceLoop(bySender [][]*producer, stopping <-chan struct{}) {
	tick := time.NewTicker(chaosPace)
	defer tick.Stop()
	for {
		select {
		case <-stopping:
			return
		case <-tick.C:
		}
		for _, p := range bySender[o.made()%len(bySender)] {
			p.drop(1)
		}
		o.files.Add(1)
	}
}

// made returns the number of files per cluster so far.
func (o *oracle) made() int { return int(o.files.Load()) }

// next returns the number of a file that certainly does not exist yet.
func (o *oracle) next() int { return o.made() + 1 }

// replaceInboxes gives a stopped node empty inboxes, without ledgers. The files that the
// old inboxes had published count as delivered.
func (o *oracle) replaceInboxes(n *node) {
	for _, in := range o.inboxes {
		if in.node != n {
			continue
		}
		in.finishReading()
		o.w.emptyDir(in.dir)
		in.readers = append(in.readers, readInbox(o.w.t, in.dir, takeAll))
	}
}

// forbid records that no new file of the cluster may reach the node.
func (o *oracle) forbid(n *node, cluster string) {
	i := slices.IndexFunc(o.inboxes, func(in *watchedInbox) bool { return in.node == n && in.cluster == cluster })
	o.forbidden, o.forbiddenFrom = o.inboxes[i], o.next()
}

func (o *oracle) forbids() bool { return o.forbidden != nil }

// allow checks that the forbidden inbox has received no new file, and lifts the restriction.
func (o *oracle) allow() {
	o.w.t.Helper()
	if got := o.forbidden.filesFrom(o.forbiddenFrom); len(got) > 0 {
		o.w.t.Errorf("%s received files without the right for its cluster: %s", o.forbidden, formatRanges(got))
	}
	o.forbidden = nil
}

// awaitNewFiles waits until a new file from each sender has reached each destination.
func (o *oracle) awaitNewFiles() {
	o.w.t.Helper()
	from := o.next()
	for _, group := range o.destinations() {
		if group[0] == o.forbidden {
			continue
		}
		nodetest.Within(o.w.t, waitLimit, fmt.Sprintf("a file numbered %d or higher from each sender in %s", from, group), func() (bool, string) {
			for _, n := range o.w.nodes {
				if !n.running() {
					o.w.t.Fatalf("node %s exited: %v", n.name, n.state)
				}
			}
			arrived := map[string]bool{}
			for _, in := range group {
				for _, file := range in.filesFrom(from) {
					arrived[o.senders[file%len(o.senders)].name] = true
				}
			}
			return len(arrived) == len(o.senders), fmt.Sprint(arrived)
		})
	}
}

// destinations groups the inboxes so that each group must publish each file of its cluster
// once. The inboxes of mode one form one group, and every other inbox is a group by itself.
func (o *oracle) destinations() (groups [][]*watchedInbox) {
	var shared []*watchedInbox
	for _, in := range o.inboxes {
		if in.cluster == chaosOne {
			shared = append(shared, in)
		} else {
			groups = append(groups, []*watchedInbox{in})
		}
	}
	return append(groups, shared)
}

// check stops producing files, waits for the outboxes to drain, and checks every destination.
func (o *oracle) check() {
	o.w.t.Helper()
	o.stop()
	for _, n := range o.senders {
		for _, out := range n.outboxes {
			out.awaitEmpty(waitLimit)
			n.awaitQueued(out.name, 0)
			if dead := out.dead(); len(dead) > 0 {
				o.w.t.Errorf("outbox %s has dead letters: %q", out.name, dead)
			}
		}
	}
	for _, group := range o.destinations() {
		collectors := make([]int, o.made()) // by file: how many collectors published it
		for _, in := range group {
			in.finishReading()
			for _, file := range in.filesFrom(0) {
				collectors[file]++
			}
		}
		var lost, duplicated []int
		for file, n := range collectors {
			if n == 0 {
				lost = append(lost, file)
			} else if n > 1 {
				duplicated = append(duplicated, file)
			}
		}
		if len(lost) > 0 {
			o.w.t.Errorf("%s missed %d of %d files: %s", group, len(lost), o.made(), formatRanges(lost))
		}
		if len(duplicated) > 0 {
			o.w.t.Errorf("more than one of %s published files %s", group, formatRanges(duplicated))
		}
	}
}

func (in *watchedInbox) String() string { return in.node.name + "/" + in.cluster }

// finishReading stops the current reader, and fails the test if the reader saw a damaged file
// or the same file twice. A file may appear once on each disk: when the receipt and the ledger
// are both lost, the new inbox cannot know that the file was published.
func (in *watchedInbox) finishReading() {
	in.t.Helper()
	r := in.readers[len(in.readers)-1]
	r.stop()
	if err := r.scan(); err != nil {
		in.t.Fatal(err)
	}
	for _, fault := range r.faults {
		in.t.Errorf("%s: %s", in, fault)
	}
	for file, n := range r.count {
		if n > 1 {
			in.t.Errorf("%s published file %s %d times", in, file, n)
		}
	}
}

// filesFrom returns the distinct numbers of the published files, from first on, in order.
func (in *watchedInbox) filesFrom(first int) (files []int) {
	for _, r := range in.readers {
		r.mu.Lock()
		for id := range r.count {
			if file, err := strconv.Atoi(id); err == nil && file >= first {
				files = append(files, file)
			}
		}
		r.mu.Unlock()
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// formatRanges formats sorted numbers as "3, 7-12".
func formatRanges(numbers []int) string {
	var ranges []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[0]+n {
			n++
		}
		text := strconv.Itoa(numbers[0])
		if n > 1 {
			text += "-" + strconv.Itoa(numbers[n-1])
		}
		ranges, numbers = append(ranges, text), numbers[n:]
	}
	return strings.Join(ranges, ", ")
}
