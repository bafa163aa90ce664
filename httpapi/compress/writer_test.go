package compress

import (
	"bytes"
	"encoding/hex"
	"io"
	"strings"
	"testing"
)

// longestWrite records the size of the longest write.
type longestWrite struct {
	bytes.Buffer
	longest int
}

func (w *longestWrite) Write(p []byte) (int, error) {
	w.longest = max(w.longest, len(p))
	return w.Buffer.Write(p)
}

func TestFramesKeepToTheLimit(t *testing.T) {
	const limit, secret = 2000, 40
	random := randomBytes(50_000)
	for name, data := range map[string][]byte{
		"incompressible": random,
		"text":           []byte(hex.EncodeToString(random)),
		"mixed":          append(bytes.Clone(random[:9000]), strings.Repeat("x", 60_000)...),
		"request":        requestWith("token", string(random)),
	} {
		var wire longestWrite
		w := frameWriter{to: &wire, limit: func() int { return limit }}
		if n, err := w.Write(data); n != len(data) || err != nil {
			t.Fatalf("%s: wrote %d bytes, %v", name, n, err)
		}
		if size, whole := wire.Len(), len(encode(data)); wire.longest > limit+secret || size > whole*11/10 {
			t.Errorf("%s: the longest frame has %d bytes, and all have %d instead of %d", name, wire.longest, size, whole)
		}
		if got, err := io.ReadAll(newFrameReader(&wire)); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s: read %d of %d bytes, %v", name, len(got), len(data), err)
		}
	}
}

// The line belongs into the next data frame, however far back in the request it is.
func TestLimitKeepsTheSecretInPlace(t *testing.T) {
	data := []byte("PUT /" + hex.EncodeToString(randomBytes(4000)) + " HTTP/1.1\r\nAuthorization: Bearer x\r\n\r\n" + string(randomBytes(9000)))
	var wire bytes.Buffer
	w := frameWriter{to: &wire, limit: func() int { return 2000 }}
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(newFrameReader(&wire)); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read %d of %d bytes, %v", len(got), len(data), err)
	}
}
