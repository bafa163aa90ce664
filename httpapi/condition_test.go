package httpapi

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestConditionSurvivesEveryWireShape(t *testing.T) {
	stuck := spool.Stuck("", "the disk is full", "free some space")
	stuck.Since = time.Date(2026, 1, 2, 3, 4, 5, 0, time.FixedZone("CET", 3600))
	wantStuck := stuck
	wantStuck.Since = stuck.Since.UTC()

	for _, shape := range []interface {
		SetCondition(spool.Condition)
		Condition() spool.Condition
	}{&Status{}, &Spool{}, &Target{}, &Queue{}, &Waiting{}} {
		shape.SetCondition(stuck)
		if got := shape.Condition(); got != wantStuck {
			t.Errorf("%T: got %+v, want %+v", shape, got, wantStuck)
		}
		shape.SetCondition(spool.Condition{})
		if got := shape.Condition(); got != (spool.Condition{Status: StatusOK}) {
			t.Errorf("%T: the zero Condition became %+v, want only the status ok", shape, got)
		}
	}
}
