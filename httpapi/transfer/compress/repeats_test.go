package compress

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
)

// priceRows returns one full frame of compressible text.
func priceRows(seed uint64) (rows []byte) {
	for r := rand.New(rand.NewPCG(seed, 0)); len(rows) < maxFrame; {
		rows = fmt.Appendf(rows, "article %d costs %d\n", r.IntN(500), r.IntN(100))
	}
	return rows[:maxFrame]
}

func TestRepeatedFrameIsSharedOnlyWithItsDictionary(t *testing.T) {
	first, last, random := priceRows(1), priceRows(2), make([]byte, maxFrame)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for _, between := range [][]byte{nil, nil, nil, []byte("short"), random, priceRows(3)} {
		var wire bytes.Buffer
		w := frameWriter{to: &wire}
		for _, p := range [][]byte{first, between, last} {
			if _, err := w.Write(p); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := io.ReadAll(newFrameReader(&wire)); !bytes.Equal(got, slices.Concat(first, between, last)) {
			t.Fatalf("with %d bytes in between, the data differs (%v)", len(between), err)
		}
	}
	if stream, _ := repeats.lookup(frameID{}.next(first).next(last)); stream == nil {
		t.Error("the connections have not shared the frame")
	}
}

func TestRepeatCacheCompressesTwiceAndIsBounded(t *testing.T) {
	var c repeatCache
	calls, stream := 0, make([]byte, maxFrame)
	send := func(frames, times int) (held int) {
		for i := range frames * times {
			n := i / times
			c.stream(frameID{previous: [32]byte{byte(times), byte(n), byte(n >> 8)}}, func() []byte { calls++; return stream })
		}
		for _, m := range []map[frameID][]byte{c.recent, c.older} {
			for _, s := range m {
				held += len(s)
			}
		}
		return held
	}
	if held := send(3*maxRepeatFrames, 1); held > 0 || len(c.recent) > maxRepeatFrames {
		t.Errorf("frames without a repeat take %d bytes and %d entries", held, len(c.recent))
	}
	calls = 0
	if held := send(2000, 20); held > 2*maxRepeatBytes || calls != 2*2000 {
		t.Errorf("2000 frames were compressed %d times, and take %d bytes", calls, held)
	}
}
