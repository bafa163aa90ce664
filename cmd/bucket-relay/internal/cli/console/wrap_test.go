package console

import (
	"strings"
	"testing"
)

func TestWrapNeverBreaksACommand(t *testing.T) {
	for _, command := range []string{
		"`sudo bucket-relay dead ls`", "('bucket-relay sites --problems')", "`bucket-relay route 'a ` b'\\''s  c'`",
		"sudo mkdir -p '/a; b' && sudo chown x /a", "with: mkdir -p /a",
	} {
		text := "check the node's disk, and run " + command + "; the site's files wait until then"
		for width := range 60 {
			got := wrap("remedy ", text, width)
			if !strings.Contains(got, command) || strings.ReplaceAll(got, "\n       ", " ") != "remedy "+text {
				t.Fatalf("width %d: got\n%s", width, got)
			}
			for line := range strings.Lines(got) {
				if len(line) > max(width, 14) && !strings.Contains(line, command) {
					t.Fatalf("width %d: %q is too long", width, line)
				}
			}
		}
	}
}

func TestNoteLeavesANarrowColumn(t *testing.T) {
	if got := wrapNote(strings.Repeat(" ", 15)+"remedy: start the node", 20); got != "    remedy: start\n    the node" {
		t.Errorf("got\n%s", got)
	}
}
