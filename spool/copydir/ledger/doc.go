// Package ledger stores what a copier knows about the files of a copied directory. Package copydir defines the main terms, and
// its DESIGN.md draws the states of a record.
//
// A [Ledger] is a log with its state in memory. An [Entry] says that a version of a file is due, a [Feed] is the position
// of a target among the entries, and a [Record] describes the latest version of a name. The package never reads the
// copied directory, and does not decide what is sent.
//
// # Transitions
//
// Callers get copies of the records, and read their [State]. A record changes only in a transition, which is a method
// that is named after an event:
//
//	records.go      methods of [Records]  what the finder has seen; never stored
//	transitions.go  methods of [Ledger]   what has happened to a version; durable after [Ledger.Commit]
//
// One goroutine owns a Ledger. Only some methods of Records are safe for concurrent use, and their comments say so.
//
// # On disk
//
// The file log has one transaction on each line, which applies completely or not at all:
//
//	<CRC-32C> {"format":1}
//	<CRC-32C> {"head":2,"entries":[{"seq":1,"name":"a",…}],"records":{"<owed targets>":[{"key":"ca97…","version":1,…}]}}
//
// The type transaction defines the JSON. A later record or feed replaces the earlier one with its key. [Open] drops a torn
// last line, and fails for any other damaged line.
package ledger
