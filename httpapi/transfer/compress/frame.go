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
	// historySize is the size of the dictionary in bytes. DEFLATE cannot refer further back.
	historySize = 32 << 10
)

func appendHeader(b []byte, kind, n int) []byte {
	return binary.AppendUvarint(b, uint64(n<<kindBits|kind))
}

// history holds the most recent data of one direction. It grows on demand up to historySize.
type history []byte

// add appends p, which has at most historySize bytes, and drops the oldest data.
func (h *history) add(p []byte) {
	keep := min(len(*h), historySize-len(p))
	kept := (*h)[len(*h)-keep:]
	if size := keep + len(p); size > cap(*h) {
		*h = make([]byte, 0, min(2*size, historySize))
	}
	*h = append(append((*h)[:0], kept...), p...)
}
