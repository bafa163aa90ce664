package spool

import "strings"

// scopeSeparator cannot occur in an idempotency key, which is printable ASCII.
const scopeSeparator = "\x00"

// ScopedKey returns the form of an idempotency key that an inbox keeps apart from the equal keys of
// other scopes. The scope names the sender, for example by the id of its token. The key is returned
// unchanged if either argument is empty.
//
// An inbox ignores the scope of an item's [ID]. Ids are unique by themselves, and an uploader must
// be recognized after its token was replaced.
func ScopedKey(scope, key string) string {
	if scope == "" || key == "" {
		return key
	}
	return scope + scopeSeparator + key
}

// BareKey returns an idempotency key without the scope that [ScopedKey] added.
func BareKey(key string) string {
	if scope, bare, scoped := strings.Cut(key, scopeSeparator); scoped && scope != "" && bare != "" {
		return bare
	}
	return key
}
