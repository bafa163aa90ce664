package keyring

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestKeyFileEditsKeepCommentsAndSeparateJoinedKeys(t *testing.T) {
	a, b, c := NewKey(time.Unix(1, 0)), NewKey(time.Unix(2, 0)), NewKey(time.Unix(3, 0))
	expand := strings.NewReplacer("A", a.Secret(), "B", b.Secret(), "C", c.Secret()).Replace
	for text, want := range map[string]struct{ appended, onlyNewest string }{
		"A":                     {"A\nC\n", "A\n"},
		"AB\n":                  {"A\nB\nC\n", "B\n"},
		"B A":                   {"B\nA\nC\n", "B\n"},
		"# one\r\nA\r\n\r\nB":   {"# one\r\nA\r\n\r\nB\r\nC\r\n", "# one\r\n\r\nB\r\n"},
		"A\nB\nA\n# no newline": {"A\nB\nA\n# no newline\nC\n", "B\n# no newline\n"},
		"#B\nA\n":               {"#B\nA\nC\n", "#B\nA\n"},
	} {
		f, err := ParseFile(expand(text))
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if f.Append(c).Secret() != expand(want.appended) || f.OnlyNewest().Secret() != expand(want.onlyNewest) {
			t.Errorf("%q: got %q and %q", text, f.Append(c).Secret(), f.OnlyNewest().Secret())
		}
		if printed := fmt.Sprintf("%v %#v", f, f); MayHaveSecret(printed) {
			t.Errorf("%q is printed as %s", text, printed)
		}
	}
	if _, err := ParseFile(a.Secret()[:60] + b.Secret()); !errors.Is(err, ErrMistyped) {
		t.Errorf("a cut network key before a whole one: %v", err)
	}
}

func TestKeysOfOneSecondKeepTheirOrder(t *testing.T) {
	old, next := NewKey(time.Unix(1, 0)), NewKey(time.Unix(1, 0))
	f, err := ParseFile(next.Secret())
	if err != nil {
		t.Fatal(err)
	}
	for i, ring := range []*Ring{f.Prepend(old).Ring(), NewRing(next).Union(NewRing(old)), NewRing(old).Union(NewRing(next, old))} {
		if !slices.Equal(ring.IDs(), []KeyID{next.ID(), old.ID()}) {
			t.Errorf("ring %d is %v, want %v before %v", i, ring, next, old)
		}
	}
}

func TestAppendedTokenIsNamedAsTheCause(t *testing.T) {
	token := NewRing(NewKey(time.Now())).Sign(&Token{Expires: time.Now().Add(time.Hour)}, KeyID{})
	for _, between := range []string{"", "\n"} {
		if _, _, err := FromToken(token + between + token); !errors.Is(err, ErrSeveralTokens) {
			t.Errorf("two tokens with %q between them: %v", between, err)
		}
	}
}
