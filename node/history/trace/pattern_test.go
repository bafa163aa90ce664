package trace

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestBaseNamePatternSelectsExactlyThatName(t *testing.T) {
	for _, name := range []string{"a", "report.csv", "請求書", "a[1].csv", "[!a]", "{a,b}", `a\b\`, "a!", "a^", "a-", "a[", "a b"} {
		pattern, ok := BaseNamePattern(name)
		query := outbox.ParseQuery(pattern)
		for file, want := range map[string]bool{name: true, "d/e/" + name: true, "d/x" + name: false, name + "x": false, name + "/x": false, "b": false, "a1.csv": false} {
			if !ok || query.Matches(spool.ID{}, file) != want {
				t.Errorf("the pattern %q for %q: a match of %q is not %t", pattern, name, file, want)
			}
		}
	}
	for _, name := range []string{"", "d/a", "*.csv", "a?"} {
		if pattern, ok := BaseNamePattern(name); ok {
			t.Errorf("%q has the pattern %q", name, pattern)
		}
	}
}
