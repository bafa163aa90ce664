package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The lists of ids stop at MaxDeadIDs and set Cut, while the counts continue. The largest possible
// response fits the client's size limit.
func TestDeadChangedIsTruncated(t *testing.T) {
	tier.Full(t)
	tier.NoRace(t)
	t.Parallel()
	var done DeadChanged
	last := "00000000-0000-4000-8000-000000000000." + "3f0c.00c0ffee00c0ffee.30d40"
	done.Fail(last, Problemf(ErrInvalid, "%s", strings.Repeat("x", 1000)))
	for i := range MaxDeadIDs - 2 {
		done.Errors[last[:len(last)-5]+fmt.Sprintf("%05x", i)] = done.Errors[last]
		done.Failed++
	}
	if done.Fail("c", ErrNotFound); done.Cut {
		t.Error("Cut is set below the limit")
	}
	done.Done("a")
	done.Fail("b", ErrNotFound)
	if done.Files != 1 || done.Failed != MaxDeadIDs+1 || len(done.IDs) != 0 || len(done.Errors) != MaxDeadIDs || !done.Cut {
		t.Errorf("%d files, %d failed, %d ids, %d errors, cut: %t", done.Files, done.Failed, len(done.IDs), len(done.Errors), done.Cut)
	}
	if body, err := json.Marshal(done); err != nil || len(body) > MaxResponseBytes {
		t.Errorf("%d bytes, %v; the client's limit is %d", len(body), err, MaxResponseBytes)
	}
}

func TestWithoutOutputKeepsTheCause(t *testing.T) {
	for reason, want := range map[string]string{
		"exit code 1: a: b": "exit code 1", "signal: killed: a: b": "signal: killed", "signal: killed": "signal: killed",
		"command sh did not finish within --timeout 1s: a": "command sh did not finish within --timeout 1s",
	} {
		if got := (DeadFile{Reason: reason, Output: "a: b"}).WithoutOutput(); got.Reason != want || got.Output != "" {
			t.Errorf("%q: %+v", reason, got)
		}
	}
	if got := (DeadFile{Reason: "rejected: too large"}).WithoutOutput(); got.Reason != "rejected: too large" {
		t.Errorf("a dead letter of an outbox: %+v", got)
	}
}
