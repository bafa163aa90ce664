// Package connectorcmd has the commands that connect an outbox or inbox to another program or server: bucket, fetch,
// each and work.
package connectorcmd
