// Package sending is the sending role of a node. It keeps the configured outboxes open and runs one
// uploader for each.
//
// [Outboxes] is the only entry point. An outbox is in one of four states:
//
//   - pending: it is configured but not open, for example because its disk is not mounted. The node
//     reports it and keeps trying to open it.
//   - open: its uploader claims and sends files.
//   - former: another directory has taken its path. The node drains the previous directory, then
//     closes it. <data_dir>/former-outboxes.json records it across restarts.
//   - closed: it is no longer configured. The node reports any files in it until the directory is removed.
//     <data_dir>/outboxes.json records it.
//
// The package also applies reloads, and serves the admin API's routes for pauses (<data_dir>/pauses.json),
// queue changes and resends. [Outboxes.Statuses] reports the state as values, which package status
// converts to JSON. The status includes the warnings about retained files that approach a limit.
//
// An outbox may have a copied directory, whose copier (package copydir) runs while the outbox is open.
//
// Package delivery decides what to send, and package spool/outbox keeps the files on disk.
package sending
