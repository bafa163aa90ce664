package httpapi

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestCompareNamesUsesNaturalOrder(t *testing.T) {
	t.Parallel()
	want := []string{"", "007", "7", "10", "99999999999999999999998", "99999999999999999999999", "a", "n", "n1", "n01b", "n1b", "n2", "n2-9", "n2-10", "n10", "n10a", "na", "ü2", "ü10"}
	got := slices.Clone(want)
	for range 20 {
		rand.Shuffle(len(got), func(i, j int) { got[i], got[j] = got[j], got[i] })
		slices.SortFunc(got, CompareNames)
		if !slices.Equal(got, want) {
			t.Fatalf("got  %q\nwant %q", got, want)
		}
	}
}
