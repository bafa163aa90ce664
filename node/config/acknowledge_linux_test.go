package config

import (
	"strings"
	"testing"
)

func TestAcknowledgeIsChecked(t *testing.T) {
	for settings, want := range map[string]string{
		"spool: in, acknowledge: processed, on_conflict: reject":  "",
		"spool: in, acknowledge: published, on_conflict: replace": "",
		"spool: in, acknowledge: read":                            `acknowledge: unknown value "read"`,
		"spool: in, acknowledge: processed, on_conflict: replace": "acknowledge: processed contradicts on_conflict: replace",
		"spool: /proc/sys, acknowledge: processed":                "needs extended attributes, which are not available in the inbox /proc/sys",
	} {
		dir := configDir(t)
		_, err := loadText(t, dir, "name: n1\nnetwork: { static: static.yaml }\ncollectors: [ { cluster: c1, "+settings+" } ]\n")
		lines := problemLines(t, dir, err)
		if want == "" && len(lines) > 0 || want != "" && (len(lines) != 1 || !strings.Contains(lines[0], want)) {
			t.Errorf("%s: got %q, want %q", settings, lines, want)
		}
	}
}
