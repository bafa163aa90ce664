package patch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
)

func fileOf(content []byte) File {
	return File{bytes.NewReader(content), int64(len(content)), sha256.Sum256(content)}
}

func noise(seed byte, n int) []byte {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(p)
	return p
}

// records returns lines that consist mostly of the same strings.
func records(seed uint64, n int) (p []byte) {
	r := rand.New(rand.NewPCG(seed, 0))
	for len(p) < n {
		p = fmt.Appendf(p, `{"schema":"urn:example:reading:temperature:celsius","status":"within the limits","value":%d}`+"\n", r.IntN(1e6))
	}
	return p
}

// encode returns the stored form of a patch.
func encode(t testing.TB, base, target []byte) ([]byte, error) {
	var out bytes.Buffer
	err := Encode(t.Context(), &out, fileOf(base), fileOf(target))
	return out.Bytes(), err
}

func mustEncode(t testing.TB, base, target []byte) []byte {
	t.Helper()
	stored, err := encode(t, base, target)
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

// apply returns what a stored patch yields when it is resumed at offset.
func apply(stored []byte, base, target File, offset int64) ([]byte, error) {
	s, err := Open(bytes.NewReader(stored), int64(len(stored)))
	if err != nil {
		return nil, err
	}
	at, err := s.Locate(offset)
	if err != nil {
		return nil, err
	}
	r, err := NewReader(io.NewSectionReader(s.Body, at, s.Body.Size()-at), base, s.Proof, Target{target.Size, target.Digest, offset})
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// signed returns a stored patch with one segment of arbitrary instructions, as a holder of the base could write it.
func signed(base []byte, target File, start int64, instructions []byte) []byte {
	secret := newSecretHash(sha256.Sum256(base), target.Digest)
	secret.Write(base)
	out := bytes.NewBuffer(newSigner(secret).proof())
	(&segmentWriter{w: out, signer: newSigner(secret), start: start, instructions: instructions}).flush()
	return out.Bytes()
}

func copyOf(n uint64, step int64) []byte {
	return binary.AppendVarint(binary.AppendUvarint(nil, n<<1|1), step)
}

func TestRoundTripOfRandomEdits(t *testing.T) {
	for seed := range byte(60) {
		r := rand.New(rand.NewPCG(uint64(seed), 1))
		size := 100<<10 + r.IntN(100<<10)
		base := [][]byte{noise(seed, size), records(uint64(seed), size), slices.Concat(make([]byte, size/2), noise(seed, size/2))}[seed%3]
		target, edits, added := slices.Clone(base), r.IntN(20), 0
		for i := range edits {
			n := r.IntN(1 << r.IntN(15))
			at, fresh := r.IntN(len(target)-n+1), noise(200+byte(i), n)
			switch r.IntN(4) {
			case 0:
				target, added = slices.Insert(target, at, fresh...), added+n
			case 1:
				target = slices.Delete(target, at, at+n)
			case 2:
				added += copy(target[at:], fresh)
			case 3:
				target = slices.Insert(target, r.IntN(len(target)), slices.Clone(target[at:at+n])...)
			}
		}
		stored := mustEncode(t, base, target)
		if limit := added + 100 + 300*edits; len(stored) > limit {
			t.Errorf("seed %d: %d edits with %d new bytes cost %d bytes, want at most %d", seed, edits, added, len(stored), limit)
		}
		for _, offset := range []int{0, r.IntN(len(target)), len(target)} {
			if got, err := apply(stored, fileOf(base), fileOf(target), int64(offset)); err != nil || !bytes.Equal(got, target[offset:]) {
				t.Fatalf("seed %d, from offset %d: %d of %d bytes, %v", seed, offset, len(got), len(target)-offset, err)
			}
		}
	}
}

func TestFormat(t *testing.T) {
	const want = "485225079c0fbe7c0d3d8cff2e87489fc0f92818f37b4e8f813da6fce3d6df09" +
		"0000000000000000000447000221" + "21f1026ea907595bb19876e36c641140"
	base := []byte("apples 0.40, pears 0.55, plums 0.30")
	if got := hex.EncodeToString(mustEncode(t, base, append(slices.Clone(base), '!'))); got != want {
		t.Errorf("the patch is\n%s, want\n%s", got, want)
	}
}

func TestUnrelatedFileGetsNoPatch(t *testing.T) {
	for name, pair := range map[string][2][]byte{
		"random bytes":    {noise(1, 1<<20), noise(2, 1<<20)},
		"the same format": {records(1, 1<<20), records(2, 1<<20)},
		"an empty base":   {nil, noise(2, 1<<10)},
	} {
		if stored, err := encode(t, pair[0], pair[1]); !errors.Is(err, ErrNoGain) {
			t.Errorf("%s: a patch of %d bytes, %v", name, len(stored), err)
		}
	}
}

func TestEncodeFails(t *testing.T) {
	content := noise(1, 100<<10)
	whole, damaged, short := fileOf(content), fileOf(content), fileOf(content)
	damaged.ReaderAt, short.ReaderAt = bytes.NewReader(noise(2, len(content))), bytes.NewReader(content[:70<<10])
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct{ got, want error }{
		"damaged base":     {Encode(t.Context(), io.Discard, damaged, whole), ErrBase},
		"truncated base":   {Encode(t.Context(), io.Discard, short, whole), ErrBase},
		"truncated target": {Encode(t.Context(), io.Discard, whole, short), io.ErrUnexpectedEOF},
		"canceled":         {Encode(canceled, io.Discard, whole, whole), context.Canceled},
	} {
		if !errors.Is(c.got, c.want) || errors.Is(c.got, ErrBase) != errors.Is(c.want, ErrBase) {
			t.Errorf("%s: %v, want %v", name, c.got, c.want)
		}
	}
}

// With a copy of one byte and a guess of the target's digest, a sender could otherwise read the base byte by byte.
func TestOnlyAHolderOfTheBaseCanCopyFromIt(t *testing.T) {
	content := noise(1, 1000)
	base, guess := fileOf(content), fileOf(content[:1])
	honest := signed(content, guess, 0, copyOf(1, 0))
	if got, err := apply(honest, base, guess, 0); err != nil || len(got) != 1 {
		t.Fatalf("the holder got %x, %v", got, err)
	}
	fromDigests := newSigner(newSecretHash(base.Digest, guess.Digest))
	var body bytes.Buffer
	(&segmentWriter{w: &body, signer: fromDigests, instructions: copyOf(1, 0)}).flush()
	for name, c := range map[string]struct {
		stored []byte
		want   error
	}{
		"only the digest":            {slices.Concat(fromDigests.proof(), body.Bytes()), ErrBase},
		"a proof of another patch":   {signed(content, base, 0, copyOf(1, 0)), ErrBase},
		"the proof without the base": {slices.Concat(honest[:len(Proof{})], body.Bytes()), ErrMalformed},
	} {
		if got, err := apply(c.stored, base, guess, 0); !errors.Is(err, c.want) || len(got) > 0 {
			t.Errorf("%s: got %x, %v; want %v", name, got, err, c.want)
		}
	}
}

func TestInvalidInstructions(t *testing.T) {
	base, target := noise(1, 100), File{Size: 50}
	half := signed(base, target, 0, copyOf(25, 0))
	for name, stored := range map[string][]byte{
		"before the base":      signed(base, target, 0, copyOf(50, -1)),
		"beyond the base":      signed(base, target, 0, copyOf(50, 51)),
		"an overflowing step":  signed(base, target, 0, append(copyOf(1, 0), copyOf(49, math.MaxInt64)...)),
		"beyond the target":    signed(base, target, 0, copyOf(51, 0)),
		"after the target":     signed(base, target, 0, append(copyOf(50, 0), 2, 'x')),
		"an empty instruction": signed(base, target, 0, append(copyOf(0, 0), copyOf(50, 0)...)),
		"a truncated insert":   signed(base, target, 0, []byte{100, 'x'}),
		"a gap":                signed(base, target, 1, copyOf(49, 0)),
		"too few bytes":        half,
		"an overlap":           slices.Concat(half, signed(base, target, 0, copyOf(50, 0))[len(Proof{}):], half[len(Proof{}):]),
	} {
		r, err := NewReader(bytes.NewReader(stored[len(Proof{}):]), fileOf(base), Proof(stored), Target{Size: target.Size})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); !errors.Is(err, ErrMalformed) || len(got) > 50 {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
}

func TestDamageYieldsNoWrongByte(t *testing.T) {
	base := noise(1, 1000)
	target := slices.Concat(base[500:], []byte("new"), base[:500])
	stored := mustEncode(t, base, target)
	for i := range stored {
		flipped := slices.Clone(stored)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, stored[:i]} {
			if got, err := apply(damaged, fileOf(base), fileOf(target), 0); err == nil || !bytes.HasPrefix(target, got) {
				t.Fatalf("damage at byte %d: %d bytes, %v", i, len(got), err)
			}
		}
	}
}

func TestBrokenConnectionKeepsCompleteSegments(t *testing.T) {
	base := noise(1, 100<<10)
	target := slices.Concat(base, noise(2, 100<<10))
	stored, to := mustEncode(t, base, target), fileOf(target)
	body := io.MultiReader(bytes.NewReader(stored[len(Proof{}):50<<10]), iotest.ErrReader(io.ErrUnexpectedEOF))
	r, err := NewReader(body, fileOf(base), Proof(stored), Target{Size: to.Size, Digest: to.Digest})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); !errors.Is(err, io.ErrUnexpectedEOF) || len(got) < 147<<10 || !bytes.HasPrefix(target, got) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// The input is used as a body, and as instructions with a valid tag. A fuzzer could not guess a tag.
func FuzzReader(f *testing.F) {
	content := noise(1, 300)
	base := fileOf(content)
	f.Add(append(copyOf(10, 5), 4, 'a', 'b'), uint16(12), uint16(0), uint16(3))
	f.Add(signed(content, File{}, 0, copyOf(300, 0))[len(Proof{}):], uint16(300), uint16(0), uint16(0))
	f.Fuzz(func(t *testing.T, input []byte, size, start, offset uint16) {
		target, from := File{Size: int64(size)}, int64(min(offset, size))
		valid := signed(content, target, int64(start), input)
		for _, stored := range [][]byte{valid, slices.Concat(valid[:len(Proof{})], input)} {
			got, err := apply(stored, base, target, from)
			if n, want := int64(len(got)), target.Size-from; n > want || err == nil && n < want || errors.Is(err, ErrBase) {
				t.Fatalf("%d of %d bytes, %v", n, want, err) // ErrBase means a read outside the base
			}
		}
	})
}

func BenchmarkEncode(b *testing.B) {
	content := noise(1, 64<<20)
	edited := slices.Clone(content)
	for i := 0; i < len(edited); i += 3500 {
		edited[i]++
	}
	base := fileOf(content)
	for name, target := range map[string]File{"edited": fileOf(edited), "unrelated": fileOf(noise(2, len(content)))} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(target.Size)
			b.ReportAllocs()
			for b.Loop() {
				if err := Encode(b.Context(), io.Discard, base, target); err != nil && !errors.Is(err, ErrNoGain) {
					b.Fatal(err)
				}
			}
		})
	}
}
