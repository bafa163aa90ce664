package config

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// encodings lists the byte order marks that editors and PowerShell write. The UTF-32 marks come
// first, because a UTF-16 mark is a prefix of one of them.
var encodings = []struct {
	bom   string
	width int // bytes per code unit
	order binary.ByteOrder
}{
	{"\xff\xfe\x00\x00", 4, binary.LittleEndian},
	{"\x00\x00\xfe\xff", 4, binary.BigEndian},
	{"\xff\xfe", 2, binary.LittleEndian},
	{"\xfe\xff", 2, binary.BigEndian},
	{"\xef\xbb\xbf", 1, nil},
}

// DecodeBOM converts text with a byte order mark to UTF-8 without a mark. It returns text without a
// mark unchanged, and also damaged text, which the caller then rejects.
func DecodeBOM(data []byte) []byte {
	for _, e := range encodings {
		body, ok := bytes.CutPrefix(data, []byte(e.bom))
		switch {
		case !ok:
			continue
		case e.width == 1:
			return body
		case len(body)%e.width != 0:
			return data
		}
		var runes []rune
		var pairs []uint16
		for unit := range slices.Chunk(body, e.width) {
			if e.width == 4 {
				runes = append(runes, rune(e.order.Uint32(unit)))
			} else {
				pairs = append(pairs, e.order.Uint16(unit))
			}
		}
		text := string(append(runes, utf16.Decode(pairs)...))
		if strings.ContainsRune(text, utf8.RuneError) { // marks an invalid code point
			return data
		}
		return []byte(text)
	}
	return data
}
