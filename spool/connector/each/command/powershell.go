package command

import (
	"errors"
	"slices"
)

var errScriptBlock = errors.New(`PowerShell has replaced {} with -encodedCommand, so the command would not get its file: write "{}" with the quotes; ` +
	`if you meant that option, write -EncodedCommand`)

// checkScriptBlock rejects the words that PowerShell, on any system, passes in place of an unquoted {}. The command could
// succeed without its input, which would then be removed. Other arguments can stand between the words.
func checkScriptBlock(command []string) error {
	hasFormat := slices.Contains(command, "-inputFormat") || slices.Contains(command, "-outputFormat")
	if hasFormat && slices.Contains(command, "-encodedCommand") {
		return errScriptBlock
	}
	return nil
}
