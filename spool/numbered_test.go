package spool

import "testing"

func TestNumberedNamesSortByNumberAndSplitAgain(t *testing.T) {
	previous := ""
	for _, number := range []uint64{1, 9, 10, 42, MaxNumber} {
		for _, name := range []string{"order-17.json", "000000000007.a"} {
			got, rest, ok := SplitNumberedName(NumberedName(number, name))
			if got != number || rest != name || !ok {
				t.Errorf("%d and %s came back as %d, %s, %t", number, name, got, rest, ok)
			}
		}
		numbered := NumberedName(number, "a")
		if numbered <= previous || len(numbered) != NumberBytes+1 {
			t.Errorf("%s follows %s", numbered, previous)
		}
		previous = numbered
	}
}

func TestNameWithoutANumberIsNotSplit(t *testing.T) {
	for _, name := range []string{
		"", "a", "42.a", "000000000042", "000000000042.", "000000000042..a", "000000000042-a", "0000000000042.a",
		"000000000000.a", "+00000000042.a", "0000000_0042.a", "00000000004x.a",
	} {
		if number, rest, ok := SplitNumberedName(name); number != 0 || rest != name || ok {
			t.Errorf("%q: got %d, %q, %t", name, number, rest, ok)
		}
	}
}
