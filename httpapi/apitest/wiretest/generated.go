package wiretest

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// WantGenerated checks that file ends with a heading line, followed by want. If update is set, it
// rewrites that part of the file instead.
func WantGenerated(t *testing.T, file, heading, want string, update bool) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	head, got, found := strings.Cut(strings.ReplaceAll(string(text), "\r\n", "\n"), heading+"\n")
	switch {
	case !found:
		t.Fatalf("%s lacks the line %q", file, heading)
	case got == want:
	case update:
		if err := os.WriteFile(file, []byte(head+heading+"\n"+want), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s is stale; run 'go generate ./httpapi' (-want +got):\n%s", file, cmp.Diff(want, got))
	}
}
