package spool

import "strings"

// scopeSeparator cannot occur in an idempotency key, which is printable ASCII.
const scopeSeparator = "\x00"

// ScopedKey combines an idempotency key with a scope, so that an inbox can distinguish equal keys
// from different senders. The scope is any text that identifies the sender, for example the id of
// its token. It is unrelated to the permissions of a token, which are also called scopes. The
// idempotency key is returned unchanged if either argument is empty.
//
// If the idempotency key is an item's [ID], an inbox ignores the scope. Ids are already unique, and
// a retry must be recognized even if the uploader's token was replaced in between.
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
