package httpapi

import (
	"math"
	"unicode/utf8"
)

// The limits of a JSON document in a request that a site may send. A limit on its size is not enough, because the three
// bytes "{}," decode to a struct of hundreds, and an error quotes a string at four times its length.
const (
	// MaxJSONEntries limits the entries of all lists and objects together. An empty list or object counts as one entry.
	MaxJSONEntries = 8192
	// MaxJSONValueBytes limits a number, or a string with its escapes. It allows for a path in which every byte is escaped.
	MaxJSONValueBytes = 8 << 10

	// WholeLists makes [BoundJSON] shorten no list.
	WholeLists = math.MaxInt
)

// BoundJSON prepares an untrusted document for decoding, so that the memory for the result is bounded. It shortens each
// list to maxList entries, which must be positive, and then applies the limits above. The result overwrites text.
//
// BoundJSON knows neither types nor keys, so it also covers maps, null entries, repeated keys and future fields. It
// leaves syntax errors to the decoder. An error is a *[Problem] for ErrTooLarge, or for ErrBadBody if text is not UTF-8.
func BoundJSON(text []byte, maxList int) ([]byte, error) {
	if !utf8.Valid(text) { // the decoder would replace each invalid byte with three
		return nil, Problemf(ErrBadBody, "the body is not valid UTF-8")
	}
	kept := text[:0]
	entries := 0
	room := []int{WholeLists} // how many more entries the document and each open list or object may have
	for len(text) > 0 {
		innermost := len(room) - 1
		switch text[0] {
		case '[':
			room = append(room, maxList-1)
			entries++
		case '{':
			room = append(room, WholeLists)
			entries++
		case ']', '}':
			room = room[:max(innermost, 1)]
		case ',':
			if room[innermost] == 0 {
				text = skipEntries(text)
				continue
			}
			room[innermost]--
			entries++
		}
		if entries > MaxJSONEntries {
			return nil, Problemf(ErrTooLarge, "the body exceeds the limit of %d entries in its lists and objects", MaxJSONEntries)
		}
		token := text[:tokenLength(text)]
		if isTooLong(token, MaxJSONValueBytes) {
			return nil, Problemf(ErrTooLarge, "a string or number in the body exceeds the limit of %d bytes", MaxJSONValueBytes)
		}
		kept = append(kept, token...)
		text = text[len(token):]
	}
	return kept, nil
}

func isTooLong(token []byte, limit int) bool {
	if token[0] == '"' {
		return len(token) > limit+len(`""`)
	}
	return len(token) > limit
}

// skipEntries returns text from the bracket that ends the current list.
func skipEntries(text []byte) []byte {
	for depth := 0; len(text) > 0; text = text[tokenLength(text):] {
		switch text[0] {
		case '[', '{':
			depth++
		case ']', '}':
			if depth == 0 {
				return text
			}
			depth--
		}
	}
	return text
}

// tokenLength returns the length of the string or the digits at the start of text. Any other byte is a token of its own.
func tokenLength(text []byte) int {
	if text[0] == '"' {
		return stringLength(text)
	}
	digits := 0
	for digits < len(text) && '0' <= text[digits] && text[digits] <= '9' {
		digits++
	}
	return max(digits, 1)
}

// stringLength returns the length of the string at the start of text, with its quotes.
func stringLength(text []byte) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(text)
}
