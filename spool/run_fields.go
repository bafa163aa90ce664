package spool

import (
	"encoding/base64"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

func formatFlag(isSet bool) string {
	if isSet {
		return "1"
	}
	return "0"
}

func encodeText(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

// fieldParser reads the fields of an Origin or a Run in their order, and remembers whether any was invalid.
type fieldParser struct {
	fields    []string
	isInvalid bool
}

func (p *fieldParser) require(isValid bool) { p.isInvalid = p.isInvalid || !isValid }

func (p *fieldParser) hasMore() bool { return len(p.fields) > 0 }

func (p *fieldParser) next() string {
	if len(p.fields) == 0 {
		p.isInvalid = true
		return ""
	}
	field := p.fields[0]
	p.fields = p.fields[1:]
	return strings.Clone(field)
}

func (p *fieldParser) hex(bytes int) string {
	field := p.next()
	p.require(isHexOf(field, bytes))
	return field
}

func (p *fieldParser) optionalHex(bytes int) string {
	field := p.next()
	p.require(field == "" || isHexOf(field, bytes))
	return field
}

func (p *fieldParser) seq() uint64 {
	n, err := strconv.ParseUint(p.next(), 16, 64)
	p.require(err == nil)
	return n
}

func (p *fieldParser) flag() bool {
	field := p.next()
	p.require(field == "0" || field == "1")
	return field == "1"
}

func (p *fieldParser) text() string {
	raw, err := base64.RawURLEncoding.DecodeString(p.next())
	p.require(err == nil && len(raw) <= maxShownBytes && utf8.Valid(raw))
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, string(raw))
}

func (p *fieldParser) input() (in Input) {
	in.Sender = p.text()
	in.Path = p.text()
	return in
}
