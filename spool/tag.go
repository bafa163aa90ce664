package spool

import "strings"

// The tag of a file is the extended attribute that an inbox sets when it publishes the file. It has
// up to four lines, of which only the first is always present:
//
//	<hops>
//	<id> <modification time>   only in an inbox that replaces files
//	@<name of the sender>
//	possible-duplicate
const (
	// SenderTag precedes the name of the sender in a tag.
	SenderTag = "\n@"
	// DuplicateTag is the last line of the tag of a file that is a possible duplicate.
	DuplicateTag = "\npossible-duplicate"
)

// PossibleDuplicate reports whether a file's tag marks it as a possible duplicate:
// at this hop or an earlier one, another collector may have published the file too.
func PossibleDuplicate(tag string) bool { return strings.HasSuffix(tag, DuplicateTag) }

// HopsOf returns the hops in a file's tag.
func HopsOf(tag string) string {
	hops, _, _ := strings.Cut(tag, "\n")
	return hops
}

// SenderOf returns the name of the sender in a file's tag, or "" if it has none. See [Arrival.From].
func SenderOf(tag string) string {
	_, rest, _ := strings.Cut(tag, SenderTag)
	name, _, _ := strings.Cut(rest, "\n")
	return name
}
