// Package receiving is the receiving role of a node. It runs the collectors, each of which is an
// inbox behind an HTTP endpoint.
//
// [Inboxes] is the only entry point. The network calls [Inboxes.Open] when a collector has its id and
// port. A collector whose inbox cannot be opened still listens and registers, so senders queue its
// files, and [Inboxes.Check] keeps trying to open the inbox. <data_dir>/ledgers.json records which
// ledger belongs to which collector. <data_dir>/inboxes.json records where each inbox was last open, so
// that an inbox at a new path imports the record of deliveries from its former directory.
//
// [Inboxes.Statuses] reports the state as values, which package status converts to JSON. The status
// also covers `bucket-relay each`, a separate process that works in an inbox, and the files of senders
// that retain nothing ([Unprotected]).
//
// The inbox of `bucket-relay work` also passes the requests of its senders to package spool/connector/cache (cached.go).
//
// Package httpapi/transfer implements the protocol, and package spool/inbox keeps the files on disk.
//
// # Terms
//
// A role is one running collector: an inbox and its HTTP endpoint.
//
// A ledger is an inbox's record of the files that it has published, by which it recognizes a repeated file.
//
// A file is unprotected if its inbox has `acknowledge: processed`, but its sender has not retained a copy.
package receiving
