// Package notify calls webhooks when a problem is a warning or critical, and when it ends.
//
// A [Notifier] runs one goroutine for each webhook. The goroutine follows the node's sampler,
// and posts the changes as a [Message] with one [Event] for each cause. The causes that a
// webhook has been told about are stored in the data directory:
//
//	notified.json   {"version":1,"events":{"<digest of the URL> <event id>":{…}}}
//
// A webhook's URL is a secret. Logs, errors and issues name a webhook by its position in the
// configuration, as in notify[0].
//
// The members take turns to send an event about the network, so that it is sent once; see turn.go.
//
// format.go adapts a message to the service behind a URL, and post.go sends it.
//
// The package detects nothing. The sampler decides when a problem begins and ends.
package notify
