package systemtest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// watchRenames returns a function that lists the names that have been renamed into dir, in that order.
func watchRenames(t testing.TB, dir string) func() []string {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	if _, err := unix.InotifyAddWatch(fd, dir, unix.IN_MOVED_TO); err != nil {
		t.Fatal(err)
	}
	var names []string
	buf := make([]byte, 64<<10)
	return func() []string {
		n, _ := unix.Read(fd, buf) // EAGAIN means that there is no event
		for events := buf[:max(n, 0)]; len(events) > 0; {
			end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(events[12:]))
			names, events = append(names, string(bytes.TrimRight(events[unix.SizeofInotifyEvent:end], "\x00"))), events[end:]
		}
		return names
	}
}

// deliverInOrder sends files of mixed sizes over a compressed connection. The collector rejects one of
// them, which blocks the queue until it is skipped. The names descend, so only events give the order.
func deliverInOrder(t *testing.T, collectorBin string) {
	w := newWorld(t)
	in, out := w.inbox("c1", "json", "max_file_size: 1000000"), w.outbox("out", "json", "ordered: true", "ready: rename", "compress: always")
	up, down := w.node("up", out), w.node("down", in)
	down.bin = collectorBin
	down.startReady()
	up.startReady()
	arrived, p := watchRenames(t, in.dir), newProducer(t, out.dir, nil)
	const files, rejected = 60, 40
	var names []string
	for i := range files {
		name, size := fmt.Sprintf("file-%02d", files-i), []int{900_000, 10, 10, 10, 5000, 10, 10}[i%7]
		if i == rejected {
			size = 2_000_000
		} else {
			names = append(names, name)
		}
		p.rename(name, make([]byte, size))
	}
	if text := up.stuckFor("c1"); !strings.Contains(text, "file-20 blocks the ordered queue") {
		t.Errorf("the queue reports: %s", text)
	}
	if got := arrived(); !slices.Equal(got, names[:rejected]) {
		t.Fatalf("got %v, want %v", got, names[:rejected])
	}
	up.command("queue", "skip", "c1")
	nodetest.Within(t, waitLimit, "the later files", func() (bool, string) {
		got := arrived()
		return len(got) >= len(names), fmt.Sprint(got)
	})
	if got := arrived(); !slices.Equal(got, names) {
		t.Errorf("got %v, want %v", got, names)
	}
}

func TestOrderedOutboxDeliversInOrder(t *testing.T) {
	tier.Quick(t, "Order on request")
	t.Parallel()
	deliverInOrder(t, "")
}

func TestReleasedCollectorReceivesFilesInOrder(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	deliverInOrder(t, previousBinary(t))
}
