package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// restartAs starts a node again, which then states a feature level and a version.
func (r *resident) restartAs(level int, version string) {
	r.stop()
	r.level = level
	r.version = version
	r.start()
}

func TestOlderNodeIsRefusedAndItsFilesStayQueued(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isSite  bool
		level   int
		version string
	}{
		"a member by its level":   {false, fsm.LevelOldest - 1, "test"},
		"a member by its version": {false, fsm.LevelOldest, "0.11.0"},
		"a site by its version":   {true, fsm.LevelOldest, "0.11.0"},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			w := newWorld(t, "hub", "n2", "n3")
			hub := w.members[0]
			old := w.members[1]
			if c.isSite {
				old = w.addSite("shop")
			}
			old.restartAs(c.level, c.version)
			refusal := old.name + " runs a version before 0.12.0"
			nodetest.Eventually(t, "the hub reports the node", func() (bool, string) {
				problems := hub.reporter.Problems().Problems
				isRefusal := func(p httpapi.ListedProblem) bool {
					return p.Code == spool.CodeTooOld && strings.Contains(p.Reason, refusal)
				}
				return slices.ContainsFunc(problems, isRefusal), fmt.Sprintf("%+v", problems)
			})
			hub.send(old, "down")
			old.send(hub, "up")
			time.Sleep(time.Minute)
			for _, r := range []*resident{hub, old} {
				r.wantEmptyInbox()
				if spools := fmt.Sprintf("%+v", r.Spools().Spools); !strings.Contains(spools, refusal) {
					t.Errorf("%s does not name the cause: %s", r.name, spools)
				}
			}

			old.restartAs(fsm.LevelOldest, "0.12.0")
			old.await("down")
			hub.await("up")
			w.awaitOK(hub, old)
		})
	}
}
