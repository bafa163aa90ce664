package node

import "net/http"

// keyScope returns the scope of the idempotency keys in an authorized request: the id of its
// token, or "" if it has none.
func keyScope(r *http.Request) string { return peerOf(r.Context()).token.ID }
