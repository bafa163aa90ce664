package inbox

import "errors"

// Errors of opening an inbox.
var (
	// ErrLedgerLost is returned when the ledger is missing or belongs to another inbox. Earlier
	// deliveries are then unknown, so the operator must decide how to continue. The message
	// explains the options.
	ErrLedgerLost = errors.New("ledger is lost")
	// ErrLedgerCorrupt is returned when ledger.db cannot be read.
	ErrLedgerCorrupt = errors.New("ledger is corrupt")
	// ErrLedgerVersion is returned when a newer version wrote the ledger.
	ErrLedgerVersion = errors.New("ledger has an unknown version")

	errLedgerIDGone = errors.New(ledgerIDFile + " is missing")
)
