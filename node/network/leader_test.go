package network

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestOnlyVoterGivesASlowCommitMoreTime(t *testing.T) {
	t.Parallel()
	n := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "bootstrap_expect: 1", "")))
	eventually(t, "a leader", func() (bool, string) { st := n.Status(); return st.Ready && st.Leader != "", fmt.Sprintf("%+v", st) })
	m, _ := n.parts()
	slowCommit := func(ctx context.Context) error {
		sleep(ctx, writeBudget+leaderCheckInterval)
		return ctx.Err()
	}
	if err := m.atLeader(t.Context(), "slow", slowCommit, nil); err != nil {
		t.Errorf("a slow commit failed: %v", err)
	}

	err := m.atLeader(t.Context(), "late", func(context.Context) error { return context.DeadlineExceeded }, nil)
	if !errors.Is(err, httpapi.ErrNoQuorum) || !strings.Contains(err.Error(), "n1 is the only voter") {
		t.Errorf("after a timeout: got %v, want ErrNoQuorum with the node's name", err)
	}

	attempts := 0
	err = m.atLeader(t.Context(), "lost", func(context.Context) error { attempts++; return errNoLeader }, nil)
	if most := int(writeBudget/leaderCheckInterval) + 1; !errors.Is(err, httpapi.ErrNoLeader) || attempts > most {
		t.Errorf("without a leader: got %v after %d attempts, want ErrNoLeader after at most %d", err, attempts, most)
	}
}
