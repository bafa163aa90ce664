package bench

import (
	"slices"
	"strings"
	"testing"
)

func TestPick(t *testing.T) {
	got, err := Pick(Standard(), []string{"queue", "large"}, 0.1)
	if err != nil || !slices.EqualFunc(got, []Name{Small, Large, Queue}, func(w Workload, n Name) bool { return w.Name == n }) {
		t.Fatalf("got %v, %v; want small, which queue is compared with, large and queue", got, err)
	}
	if got[0].Files != 1000 || got[1].FileBytes != 214748365 || got[1].Files != 1 || got[2].Files != 20_000 {
		t.Errorf("a tenth is %+v", got)
	}
	if got, err := Pick(Standard(), []string{"retained"}, 2); err != nil || len(got) != 1 || got[0].Files != 100_000 {
		t.Errorf("got %v, %v; want only retained, with as many files as a queue retains", got, err)
	}
	for _, c := range []struct {
		name  string
		scale float64
		want  string
	}{
		{"big", 1, `unknown workload "big": want one or more of small, medium, large, latency, queue, backlog`},
		{"small", 0, "scale 0"},
		{"small", 101, "scale 101"},
	} {
		if _, err := Pick(Standard(), []string{c.name}, c.scale); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v x %v: got %v, want %q", c.name, c.scale, err, c.want)
		}
	}
}
