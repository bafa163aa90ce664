package delivery

import (
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// This file reads a reason whose form is a released format, because the file protocol carries it.

// deadCodeOf derives the code of a dead letter from its state, for a holder that has not stated the code.
func deadCodeOf(p spool.Processing) string {
	if number, isExit := strings.CutPrefix(p.Reason, "exit code "); isExit {
		return "exit-" + number
	}
	return string(spool.ProcessingUnknown)
}
