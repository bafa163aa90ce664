package each

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestOnlyAFailedTrialLengthensThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Streak
		fail := func(arrived time.Time) {
			s.record(Result{Outcome: DeadLettered, arrived: arrived, began: time.Now()})
		}
		batch := time.Now()
		for range 48 {
			fail(batch)
			time.Sleep(time.Second)
		}
		if got := s.state(); got != spool.ConsumerOnTrial {
			t.Errorf("after one batch: %s until %s", got, s.TrialAt)
		}
		trial := time.Now()
		for range 8 { // parallel attempts
			s.record(Result{Outcome: Retry, arrived: trial, began: trial})
		}
		if pause := time.Until(s.TrialAt); pause <= 15*time.Second || pause > 30*time.Second {
			t.Errorf("after one trial, the pause is %s", pause)
		}
		s.record(Result{Outcome: Done})
		if got := s.state(); got != spool.ConsumerWorking {
			t.Errorf("after a success: %s", got)
		}
	})
}

func TestInvalidFilesSayNothingAboutTheRunner(t *testing.T) {
	var s Streak
	for range 100 {
		s.record(Result{Outcome: DeadLettered, arrived: time.Now(), began: time.Now(), isRejected: true})
	}
	if s != (Streak{}) {
		t.Errorf("got %+v", s)
	}
}

func TestRetriesCountOnlyIfTheyUseNoAttempt(t *testing.T) {
	for isTempFailure, want := range map[bool]spool.ConsumerState{false: spool.ConsumerWorking, true: spool.ConsumerFailing} {
		var s Streak
		for range 20 {
			s.record(Result{Outcome: Retry, began: time.Now(), isTempFailure: isTempFailure})
		}
		if got := s.state(); got != want || s.Pauses > 1 {
			t.Errorf("temporary failure %t: got %s after %d pauses", isTempFailure, got, s.Pauses)
		}
	}
}
