package command

import (
	"errors"
	"strings"
	"testing"
)

func TestBracesThatPowerShellHasReplacedAreRefused(t *testing.T) {
	for line, want := range map[string]bool{
		"import -encodedCommand -inputFormat xml -outputFormat text":        true,
		"import -encodedCommand  -inputFormat xml -outputFormat xml":        true, // with an empty argument
		"import -encodedCommand --fast -inputFormat xml -outputFormat text": true,
		"import -inputFormat xml {}":                                        false,
		"pwsh -encodedCommand bABzAA==":                                     false,
		"pwsh -EncodedCommand bABzAA== -inputFormat xml":                    false,
	} {
		if err := (Line{Words: strings.Split(line, " ")}).Validate(); errors.Is(err, errScriptBlock) != want {
			t.Errorf("%s: got %v", line, err)
		}
	}
}
