package compress

import "encoding/binary"

// The kinds of frame. The package comment describes the format.
const (
	kindStored = iota
	kindDeflated
	kindSecret
	kindInsert

	kindBits = 2
)

const (
	// maxFrame is the most data in one frame, and the longest secret, in bytes.
	maxFrame = 32 << 10
	// windowSize is the size of the dictionary in bytes. DEFLATE cannot refer further back.
	windowSize = 32 << 10
)

func appendHeader(b []byte, kind, n int) []byte {
	return binary.AppendUvarint(b, uint64(n<<kindBits|kind))
}

// window holds the most recent data of one direction. It grows on demand up to windowSize.
type window []byte

// add appends p, which has at most windowSize bytes, and drops the oldest data.
func (w *window) add(p []byte) {
	keep := min(len(*w), windowSize-len(p))
	kept := (*w)[len(*w)-keep:]
	if size := keep + len(p); size > cap(*w) {
		*w = make([]byte, 0, min(2*size, windowSize))
	}
	*w = append(append((*w)[:0], kept...), p...)
}
