package spool

import "testing"

func TestWorstReturnsTheFirstOfTheMostSevere(t *testing.T) {
	ok := Condition{Status: StatusOK}
	down, full, gone := Waiting("", "down", ""), Stuck("", "full", "free space"), Stuck("", "gone", "mount it")
	tests := []struct {
		name string
		in   []Condition
		want Condition
	}{
		{"none", nil, ok},
		{"zero value", []Condition{{}}, ok},
		{"waiting beats ok", []Condition{ok, down}, down},
		{"stuck beats waiting", []Condition{down, full, down}, full},
		{"first wins a tie", []Condition{gone, full}, gone},
	}
	for _, tt := range tests {
		got := Worst(tt.in...)
		if got != tt.want || got.OK() != (tt.want == ok) {
			t.Errorf("%s: got %+v (OK %t), want %+v", tt.name, got, got.OK(), tt.want)
		}
	}
}
