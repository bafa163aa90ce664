package intake

import (
	"encoding/binary"
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

func rawEvent(mask uint32, name string) []byte {
	buf := make([]byte, unix.SizeofInotifyEvent+16)
	binary.NativeEndian.PutUint32(buf[4:], mask)
	binary.NativeEndian.PutUint32(buf[12:], 16)
	copy(buf[unix.SizeofInotifyEvent:], name)
	return buf
}

func TestInotifyOverflowStartsPass(t *testing.T) {
	f, _ := newFinder(t, Config{Watch: true})
	find(t, f)
	buf := append(rawEvent(unix.IN_MOVED_TO, "before"), rawEvent(unix.IN_Q_OVERFLOW, "")...)
	buf = append(buf, rawEvent(unix.IN_CREATE, "after")...)
	if !f.watch.apply(buf) {
		t.Error("the overflow does not wake the Finder")
	}
	if name, movedIn, _ := f.events.next(); name != "after" || movedIn {
		t.Errorf("kept %s", name)
	}
	if find(t, f); f.records.pass != 2 {
		t.Errorf("%d passes, want a second one", f.records.pass)
	}
}

func TestLostWatchIsReported(t *testing.T) {
	f, _ := newFinder(t, Config{Watch: true})
	f.watch.apply(rawEvent(unix.IN_IGNORED, ""))
	if fb := f.Stats().Fallbacks; len(fb) != 1 {
		t.Errorf("fallbacks %q", fb)
	}
}

func TestFailedWatchIsReported(t *testing.T) {
	f, _ := newFinder(t, Config{})
	f.reportUnwatched(errors.New("no more watches"))
	if fb := f.Stats().Fallbacks; len(fb) != 1 {
		t.Errorf("fallbacks %q", fb)
	}
}
