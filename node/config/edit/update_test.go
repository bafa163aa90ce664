package edit

import "testing"

func TestUpdateRemovesASettingAndKeepsAnEqualOne(t *testing.T) {
	for _, c := range []struct {
		before  string
		setting Setting
		after   string
	}{
		{"l:\n  - a: 1\n    b: 2 # why\n    c: 3\n", Setting{"b", ""}, "l:\n  - a: 1\n    # why\n    c: 3\n"},
		{"l:\n  - a: 1\n    b: 2\n", Setting{"a", ""}, "l:\n  - b: 2\n"},
		{"l:\n  - a: 1\n    b:\n      - x\n      - z\nm: 1\n", Setting{"b", ""}, "l:\n  - a: 1\nm: 1\n"},
		{"l: [ { a: 1, b: 2 } ]\n", Setting{"a", ""}, "l: [ { b: 2 } ]\n"},
		{"l: [ { a: 1, b: { c: 2, d: 3 } } ]\n", Setting{"b.d", ""}, "l: [ { a: 1, b: { c: 2 } } ]\n"},
		{"l: [ { a: 1, b: x } ]\n", Setting{"b.d", ""}, "l: [ { a: 1, b: x } ]\n"},
		{"l: [ { a: x } ]\n", Setting{"a", `"x"`}, "l: [ { a: x } ]\n"},
	} {
		f, err := Parse(c.before)
		if err != nil {
			t.Fatal(err)
		}
		changed, err := f.Update("l", -1, c.setting)
		if err != nil || f.String() != c.after || changed != (c.before != c.after) {
			t.Errorf("%q with %v: got %q, %v, %v", c.before, c.setting, f, changed, err)
		}
	}
}
