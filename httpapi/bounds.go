package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strings"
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

// The limits of a JSON document with which a site responds. No limit on the number of entries suits these documents,
// because a real one has up to a million short ids, and "{}," may decode to a struct of hundreds of bytes.
const (
	// MaxSiteResponseMemory limits the bytes that a response of a site's admin API occupies after decoding, in addition
	// to its strings.
	MaxSiteResponseMemory = 32 << 20
	// MaxResponseValueBytes limits a number, or a string with its escapes. An error may quote such a value.
	MaxResponseValueBytes = 1 << 20

	// minEntryBytes is the least that an entry costs, because the decoder builds an error for a value of a wrong type.
	minEntryBytes = 16
	// escapeBytes is the cost of a character that nodes send escaped, and that a member escapes again.
	escapeBytes = len(`\u003c`)
)

// DecodeFrom is [json.Unmarshal] for a response that c has received. It first applies [CheckResponse] if c comes from
// [NewSiteClient]. A nil client stands for this node.
func DecodeFrom(c *Client, text []byte, into any) error {
	if c != nil && c.isSite {
		if err := CheckResponse(text, into, MaxSiteResponseMemory); err != nil {
			return err
		}
	}
	return json.Unmarshal(text, into)
}

// CheckResponse returns an error if an untrusted document would occupy more than limit bytes besides its strings, once
// it is decoded into the pointer "into". It scans like [BoundJSON], and adds the size of the Go value for each entry.
//
// CheckResponse changes no argument, and leaves syntax errors to the decoder. An error for an exceeded limit wraps
// [ErrResponseTooLarge].
func CheckResponse(text []byte, into any, limit int) error {
	if !utf8.Valid(text) { // the decoder would replace each invalid byte with three
		return errResponseEncoding
	}
	if _, isProblem := into.(*Problem); isProblem {
		into = &problemJSON{}
	}
	m := memoryMeter{next: reflect.TypeOf(into), fields: map[reflect.Type]map[string]reflect.Type{}}
	for _, char := range []string{"<", ">", "&"} {
		m.bytes += escapeBytes * bytes.Count(text, []byte(char))
	}
	for len(text) > 0 {
		token := text[:tokenLength(text)]
		text = text[len(token):]
		if isTooLong(token, MaxResponseValueBytes) {
			return fmt.Errorf("%w: a string or number exceeds the limit of %d bytes", ErrResponseTooLarge, MaxResponseValueBytes)
		}
		if err := m.add(token); err != nil {
			return err
		}
		if m.bytes > limit {
			return fmt.Errorf("%w: its entries exceed the limit of %d bytes of memory", ErrResponseTooLarge, limit)
		}
	}
	return nil
}

// memoryMeter follows a document through the Go type that it is decoded into. A nil type stands for a value that the
// decoder skips. The type must have no interfaces and no decoders of its own, except for scalars such as times.
type memoryMeter struct {
	bytes      int
	open       []reflect.Type // of the open lists and objects, innermost last
	next       reflect.Type   // of the next value
	lastString []byte         // with its quotes
	fields     map[reflect.Type]map[string]reflect.Type
}

func (m *memoryMeter) add(token []byte) error {
	switch token[0] {
	case '[', '{':
		m.open = append(m.open, pointee(m.next))
		m.beginEntry()
	case ']', '}':
		m.open = m.open[:max(len(m.open)-1, 0)]
	case ',':
		m.beginEntry()
	case '"':
		m.lastString = token
	case ':':
		return m.beginField()
	}
	return nil
}

// innermost returns the type of the list or object that the scan is in, and its kind.
func (m *memoryMeter) innermost() (reflect.Type, reflect.Kind) {
	if len(m.open) == 0 || m.open[len(m.open)-1] == nil {
		return nil, reflect.Invalid
	}
	t := m.open[len(m.open)-1]
	return t, t.Kind()
}

// beginEntry counts an entry of a list or object. An empty list or object counts as one entry.
func (m *memoryMeter) beginEntry() {
	size := 0
	switch t, kind := m.innermost(); kind {
	case reflect.Slice:
		size = int(t.Elem().Size())
		m.expect(t.Elem())
	case reflect.Map:
		size = int(t.Key().Size() + t.Elem().Size())
		m.expect(t.Elem())
	default:
		m.expect(nil)
	}
	m.bytes += max(size, minEntryBytes)
}

// beginField looks up the field that the last string has named.
func (m *memoryMeter) beginField() error {
	t, kind := m.innermost()
	if kind != reflect.Struct {
		return nil
	}
	if m.fields[t] == nil {
		m.fields[t] = jsonFields(t)
	}
	field, isKnown := m.fields[t][string(m.lastString)]
	if !isKnown && bytes.ContainsFunc(m.lastString, mayDisguiseField) {
		return errFieldSpelling
	}
	m.expect(field)
	return nil
}

// expect sets the type of the next value. The decoder allocates the target of a pointer even for a value of a wrong type.
func (m *memoryMeter) expect(t reflect.Type) {
	m.next = t
	if target := pointee(t); target != t {
		m.bytes += int(target.Size())
	}
}

// mayDisguiseField reports whether the decoder could take a name with this character for another name. It resolves escapes
// and ignores case.
func mayDisguiseField(r rune) bool {
	isUpper := 'A' <= r && r <= 'Z'
	return isUpper || r == '\\' || r >= utf8.RuneSelf
}

// jsonFields returns the types of a struct's fields by their quoted names in JSON.
func jsonFields(t reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name != "" {
			fields[`"`+name+`"`] = field.Type
			continue
		}
		if !field.Anonymous {
			continue
		}
		for key, promoted := range jsonFields(field.Type) {
			if fields[key] == nil {
				fields[key] = promoted
			}
		}
	}
	return fields
}

// pointee returns the type that t points to, or t if it is no pointer.
func pointee(t reflect.Type) reflect.Type {
	if t != nil && t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}
