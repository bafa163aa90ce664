package rotation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// testKeys has the network keys a, b and c, the oldest first.
var testKeys = map[rune]keyring.Key{'a': keyring.NewKey(time.Unix(1, 0)), 'b': keyring.NewKey(time.Unix(2, 0)), 'c': keyring.NewKey(time.Unix(3, 0))}

func mustFile(t *testing.T, letters string) keyring.File {
	t.Helper()
	var text strings.Builder
	for _, letter := range letters {
		fmt.Fprintln(&text, testKeys[letter].Secret())
	}
	f, err := keyring.ParseFile(text.String())
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// mustState returns the state of the member hub, which is stopped if running is "". other has the network keys of hub-2.
func mustState(t *testing.T, file, running, other string) State {
	t.Helper()
	s := State{Path: "network.key", File: mustFile(t, file)}
	if running != "" {
		s.Running = mustFile(t, running).Ring().Names()
		s.Members.Members = []httpapi.Member{{Name: "hub", Keys: s.Running}, {Name: "hub-2", Keys: mustFile(t, other).Ring().Names()}}
	}
	return s
}

func TestPlanAdd(t *testing.T) {
	for name, c := range map[string]struct{ file, running, other, add, wantFile, wantErr string }{
		"the first member":            {"a", "a", "a", "b", "ab", ""},
		"the second member":           {"a", "a", "ab", "b", "ab", ""},
		"a repetition":                {"ab", "ab", "a", "b", "ab", ""},
		"a stopped member":            {"a", "", "", "ab", "ab", ""},
		"a network key that is kept":  {"b", "ab", "b", "a", "ab", ""},
		"a network key of its own":    {"a", "a", "ab", "c", "", "already changing"},
		"a second new network key":    {"ab", "ab", "ab", "c", "", "already changing"},
		"the network key of the past": {"b", "b", "b", "a", "", "is older"},
	} {
		s, keys := mustState(t, c.file, c.running, c.other), mustFile(t, c.add).Keys()
		p, err := s.PlanAdd(keys, false)
		if c.wantErr == "" {
			if err != nil || p.file.Secret() != mustFile(t, c.wantFile).Secret() || p.IsEmpty() != (c.file == c.wantFile) {
				t.Errorf("%s: %v, %v", name, p.file, err)
			}
			continue
		}
		if err == nil || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: %v, want %q", name, err, c.wantErr)
		}
		if p, err := s.PlanAdd(keys, true); err != nil || p.IsEmpty() {
			t.Errorf("%s with force: %v", name, err)
		}
	}
}

func TestPlanRemove(t *testing.T) {
	for name, c := range map[string]struct {
		file, running, other string
		removed              int
		locksOut             bool
		wantErr              string
	}{
		"the last step":             {"ab", "ab", "b", 1, false, ""},
		"a repetition":              {"b", "b", "ab", 0, false, ""},
		"a crash before the reload": {"b", "ab", "ab", 1, false, ""},
		"a member that is behind":   {"ab", "ab", "a", 1, true, ""},
		"a file that is not loaded": {"ab", "a", "a", 0, false, "first run"},
		"a stopped member":          {"ab", "", "", 0, false, "does not respond"},
	} {
		p, err := mustState(t, c.file, c.running, c.other).PlanRemove(false)
		isRejected := err != nil && strings.Contains(err.Error(), c.wantErr)
		if isRejected != (c.wantErr != "") || len(p.Removed) != c.removed || (p.Lockout != nil) != c.locksOut {
			t.Errorf("%s: %+v, %v", name, p, err)
		}
	}
}
