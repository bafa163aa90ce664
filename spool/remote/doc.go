// Package remote opens the TCP connections of the destinations of `bucket-relay each`, and describes
// their failures. It knows nothing of the protocols.
package remote
