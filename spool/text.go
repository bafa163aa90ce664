package spool

import (
	"bytes"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DecodeBOM converts an operator's file from UTF-8 or UTF-16 with a byte order mark, as Notepad and PowerShell write it,
// to UTF-8 without a mark. It returns text without a mark unchanged, and also damaged text, which the caller then rejects.
func DecodeBOM(data []byte) []byte {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	isDamaged := bytes.Contains(text, []byte("\ufffd")) && !utf8.Valid(data) // the decoder replaces invalid code units
	if err != nil || isDamaged {
		return data
	}
	return text
}
