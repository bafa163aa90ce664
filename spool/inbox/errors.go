package inbox

import "errors"

// Errors of opening an inbox.
var (
	// ErrLedgerLost is returned when the inbox had a ledger that is gone or is
	// another inbox's. What was delivered before is then unknown, so a person
	// must decide: the message says how.
	ErrLedgerLost = errors.New("ledger is lost")
	// ErrLedgerCorrupt is returned when ledger.db can't be read.
	ErrLedgerCorrupt = errors.New("ledger is corrupt")
	// ErrLedgerVersion is returned when a newer version wrote the ledger.
	ErrLedgerVersion = errors.New("ledger has an unknown version")

	errLedgerIDGone = errors.New(ledgerIDFile + " is gone")
)
