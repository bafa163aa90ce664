// Package bucket writes entries to time-sliced files. A [Maker] collects the entries passed to
// [Maker.Put] and writes one file for each time slice that has entries. The file's [Name]
// identifies the slice. The directory is usually an outbox, from which Bucket-Relay delivers
// the files.
//
// A file appears in the directory atomically, complete and durable, and never replaces another
// file. If a write fails, the Maker keeps the entries and retries.
//
// Entries survive SIGKILL, and each entry appears in exactly one file. Put writes the entry to a
// journal before it returns, and the next [Open] with the same Dir and Prefix recovers unwritten
// entries. The journal is not synced, so a power cut or kernel crash loses the entries of unwritten
// slices. With [Config.Write], delivery is at-least-once: after a kill right after Write returns,
// the next Open writes the slice again.
//
// The package does not inspect or compress entries, and never removes a published file.
//
// # Terms
//
// A slot is the number of a time slice within its day. The stage is a private directory in which a
// Maker prepares its files.
//
// # Layout
//
//	<dir>/
//	  <prefix><day>.<slot><suffix>     published: complete, durable, owned by the reader
//	  <prefix><day>.<slot>~2<suffix>   a second file of the slot, if the first still exists
//	  .bucket/
//	    =<prefix>/                     the stage, one for each prefix
//	      lock                         flock held by the Maker that uses the stage
//	      <day>.<slot>.<seq>.journal   entries, see slice.go; not synced
//	      .new.<name of the .whole>    content, being written
//	      <day>.<slot>.<seq>.whole     content, complete and durable
//	      <day>.<slot>.<seq>.damaged   a journal that contains invalid records
//
// <seq> is a counter that numbers the slices in a stage. A slice is written in these steps:
//
//	1 write .new, sync it       4 remove .journal
//	2 rename it to .whole       5 rename .whole to <dir>/<name>, if that is free
//	3 sync the stage            6 sync <dir>
//
// At startup, recovery removes .new files and takes each .whole file through steps 4 to 6. A
// .journal without a .whole file is read and its slice is written again. The entries of a slice
// are thus always in a .journal or a .whole file until an atomic rename publishes them.
//
// # Stability
//
// Every exported name of this package keeps working, unless an upgrade step in the changelog says why not.
// [Config] may gain fields, so use field names in its literals.
package bucket
