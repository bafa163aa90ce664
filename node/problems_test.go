package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
	"github.com/bucket-relay/bucket-relay/spool"
)

// chat is a webhook that all members of a world share.
type chat struct {
	t      *testing.T
	mu     sync.Mutex
	events []string // as in "warning member n1"
}

func newChat(w *world) *chat {
	c := &chat{t: w.t}
	ln, err := w.Host("chat").Listen(w.t.Context(), "0.0.0.0:80", 0)
	w.must(err)
	server := &http.Server{Handler: c, ReadHeaderTimeout: time.Minute}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) }) // it ends with ErrServerClosed
	w.t.Cleanup(func() {
		w.must(server.Close())
		serving.Wait()
	})
	for _, m := range w.members {
		path := filepath.Join(m.dir, "relay.yaml")
		settings, err := os.ReadFile(path)
		w.must(err)
		nodetest.MustWrite(w.t, path, string(settings)+"notify: [ { url: 'http://chat/' } ]\n")
		_, err = m.ReloadFile(w.t.Context())
		w.must(err)
	}
	return c
}

func (c *chat) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var m notify.Message
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		c.t.Error(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range m.Events {
		c.events = append(c.events, fmt.Sprint(e.Status, " ", e.Kind, " ", e.Name))
	}
}

// want waits until every member has had its turn, and checks the new events in any order.
func (c *chat) want(events ...string) {
	c.t.Helper()
	time.Sleep(4 * time.Minute)
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Sort(c.events); !slices.Equal(c.events, slices.Sorted(slices.Values(events))) {
		c.t.Errorf("the webhook got %q, want %q", c.events, events)
	}
	c.events = nil
}

func TestDeadLeaderRaisesEveryAlarmOnce(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.awaitOK(w.members...)
		hook, dead := newChat(w), w.awaitLeader(w.members...)
		w.Isolate(dead.name)
		dead.stop()
		hook.want("warning member "+dead.name, "warning network voters")
		for _, m := range slices.DeleteFunc(slices.Clone(w.members), func(m *resident) bool { return m == dead }) {
			h, err := m.adminClient().Health(t.Context())
			w.must(err)
			i := slices.IndexFunc(h.Problems, func(p httpapi.ListedProblem) bool { return p.Code == spool.CodeRedundancy })
			if i < 0 || h.Healthy || h.Problems[i].Severity != spool.SeverityWarning || time.Since(*h.Problems[i].Since) < 3*time.Minute {
				t.Errorf("the health at %s is %+v", m.name, h)
			}
			if st := m.Status(); !st.Ready || st.Status != httpapi.StatusWaiting || !strings.Contains(st.Why, dead.name) {
				t.Errorf("the status of %s is %+v", m.name, st)
			}
			if own := m.overview.Survey(t.Context())[0]; len(own.Problems) != len(h.Problems) {
				t.Errorf("the page of %s has %+v", m.name, own.Problems)
			}
		}
		w.Heal()
		dead.start()
		hook.want("recovered member "+dead.name, "recovered network voters")
	})
}

func TestSurvivorsWithoutAQuorumReportItOnce(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3", "n4", "n5")
		w.awaitOK(w.members...)
		hook, lost := newChat(w), w.members[:3]
		for _, m := range lost {
			w.Isolate(m.name)
		}
		for _, m := range lost {
			m.stop()
		}
		hook.want("stuck network quorum", "warning network voters", "warning member n1", "warning member n2", "warning member n3")
		w.Heal()
		for _, m := range lost {
			m.start()
		}
		hook.want("recovered network quorum", "recovered network voters", "recovered member n1", "recovered member n2", "recovered member n3")
	})
}
