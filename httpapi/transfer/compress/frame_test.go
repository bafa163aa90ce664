package compress

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/flate"
	"pgregory.net/rapid"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func requestWith(token, body string) []byte {
	return []byte("PUT /a HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer " + token + "\r\nRelay-Cluster: c\r\n\r\n" + body)
}

// encode returns the frames for a series of writes.
func encode(writes ...[]byte) []byte {
	var wire bytes.Buffer
	w := frameWriter{to: &wire}
	for _, p := range writes {
		_, _ = w.Write(p)
	}
	return wire.Bytes()
}

// interruptedReader returns at most step bytes at a time, with a timeout before each piece.
type interruptedReader struct {
	io.Reader
	step     int
	timedOut bool
}

func (r *interruptedReader) Read(p []byte) (int, error) {
	if r.timedOut = !r.timedOut; r.timedOut {
		return 0, os.ErrDeadlineExceeded
	}
	return r.Reader.Read(p[:min(len(p), r.step)])
}

func TestReaderReturnsWhatWasWrittenDespiteTimeouts(t *testing.T) {
	piece := rapid.Custom(func(t *rapid.T) []byte {
		size := rapid.SampledFrom([]int{0, 1, 100, 5000, maxFrame - 1, maxFrame, maxFrame + 1, 70_000}).Draw(t, "size")
		text := strings.Repeat("temperature=4.1,", size/16+1)[:size]
		return rapid.SampledFrom([][]byte{
			randomBytes(size), []byte(text), requestWith("one", text), requestWith("two", ""),
			[]byte("GET / HTTP/1.1\r\nAuthorization: " + text), // content that only resembles a request
		}).Draw(t, "piece")
	})
	rapid.Check(t, func(t *rapid.T) {
		writes := rapid.SliceOfN(piece, 0, 5).Draw(t, "writes")
		r := newFrameReader(&interruptedReader{Reader: bytes.NewReader(encode(writes...)), step: rapid.IntRange(1, 9000).Draw(t, "step")})
		var got []byte
		for buf := make([]byte, rapid.IntRange(1, 50_000).Draw(t, "buffer")); ; {
			n, err := r.Read(buf)
			if got = append(got, buf[:n]...); errors.Is(err, io.EOF) {
				break
			}
			if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal(err)
			}
		}
		if want := slices.Concat(writes...); !bytes.Equal(got, want) {
			t.Fatalf("read %d bytes that differ from the %d that were written", len(got), len(want))
		}
	})
}

func TestSizeDoesNotDependOnWhetherContentMatchesTheToken(t *testing.T) {
	const token, other = "Zk3uP0qLx81mVbN7cRt2YhW5sDg9AeJo", "b6TnQ4wEyK0iHr8XfUz1MvC3pLs7GdaO"
	sizeWith := func(token string) int { return len(encode(requestWith(token, other), requestWith(token, other+"2"))) }
	if wrong, right := sizeWith(token), sizeWith(other); wrong != right {
		t.Errorf("%d bytes if the content guesses the token, %d if it does not", right, wrong)
	}
}

func TestRepeatedRequestCostsFewBytes(t *testing.T) {
	request := requestWith(strings.Repeat("token", 80), string(randomBytes(200)))
	if cost := len(encode(request, request)) - len(encode(request)); cost > 20 {
		t.Errorf("the second request costs %d bytes, want at most 20", cost)
	}
}

func TestIncompressibleDataIsStored(t *testing.T) {
	data := randomBytes(32 * maxFrame)
	if overhead := len(encode(data)) - len(data); overhead != 32*3 {
		t.Errorf("the overhead is %d bytes, want 3 for each of 32 frames", overhead)
	}
	if !looksRandom(data[:maxFrame]) || looksRandom(slices.Concat(data[:maxFrame/2], make([]byte, 2*sampleSize))) {
		t.Error("looksRandom must accept random data, and reject data that ends with zeros")
	}
}

// deflatedFrame returns a frame that declares size bytes and holds actual zeros.
func deflatedFrame(size, actual int) []byte {
	var deflated bytes.Buffer
	w, _ := flate.NewWriter(&deflated, level)
	_, _ = w.Write(make([]byte, actual))
	_ = w.Close()
	return append(binary.AppendUvarint(appendHeader(nil, kindDeflated, deflated.Len()), uint64(size)), deflated.Bytes()...)
}

func malformedFrames() map[string][]byte {
	secret, insert := append(appendHeader(nil, kindSecret, 1), 's'), appendHeader(nil, kindInsert, 1)
	return map[string][]byte{
		"more data than declared":    deflatedFrame(maxFrame, 10<<20),
		"less data than declared":    deflatedFrame(1000, 999),
		"declared size above limit":  deflatedFrame(maxFrame+1, maxFrame+1),
		"not smaller than its data":  deflatedFrame(1, 1),
		"invalid DEFLATE":            append(appendHeader(nil, kindDeflated, 2), 100, 0xff, 0xff),
		"empty frame":                appendHeader(nil, kindStored, 0),
		"stored frame above limit":   appendHeader(nil, kindStored, maxFrame+1),
		"secret above limit":         appendHeader(nil, kindSecret, maxFrame+1),
		"endless length":             bytes.Repeat([]byte{0xff}, 12),
		"insertion without a secret": insert,
		"repeated secret":            slices.Concat(secret, secret),
		"repeated insertion":         slices.Concat(secret, insert, insert),
	}
}

func TestMalformedFrameYieldsNoData(t *testing.T) {
	for name, wire := range malformedFrames() {
		r := newFrameReader(bytes.NewReader(append(wire, encode([]byte("valid"))...)))
		for range 2 { // the error is final
			if got, err := io.ReadAll(r); len(got) > 0 || !errors.Is(err, ErrMalformed) {
				t.Errorf("%s: got %d bytes and %v, want ErrMalformed", name, len(got), err)
			}
		}
	}
}

func TestTruncatedFrameIsNotTheEnd(t *testing.T) {
	for _, wire := range [][]byte{encode(randomBytes(300)), encode(make([]byte, 300))} {
		for end := 1; end < len(wire); end++ {
			if _, err := io.ReadAll(newFrameReader(bytes.NewReader(wire[:end]))); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatalf("after %d of %d bytes: got %v, want io.ErrUnexpectedEOF", end, len(wire), err)
			}
		}
	}
}

func FuzzFrameReader(f *testing.F) {
	f.Add(encode(requestWith("one", "body"), requestWith("one", "body body body"), randomBytes(20)))
	for _, wire := range malformedFrames() {
		f.Add(wire[:min(len(wire), 200)])
	}
	f.Fuzz(func(t *testing.T, wire []byte) {
		r := newFrameReader(bytes.NewReader(wire))
		_, err := io.Copy(io.Discard, r)
		if err != nil && !errors.Is(err, ErrMalformed) && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("unexpected error %v", err)
		}
		if cap(r.history) > historySize || len(r.secret) > maxFrame || len(r.payload) > maxFrame {
			t.Error("a buffer exceeds its limit")
		}
	})
}

func BenchmarkWriteIncompressible(b *testing.B) {
	data, w := randomBytes(1<<20), frameWriter{to: io.Discard}
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		_, _ = w.Write(data)
	}
}

func TestIdleWriterHoldsNoFrameBuffer(t *testing.T) {
	w := frameWriter{to: io.Discard}
	if _, err := w.Write(randomBytes(maxFrame)); err != nil || cap(w.out) > 0 {
		t.Errorf("the writer holds %d bytes, error %v", cap(w.out), err)
	}
}
