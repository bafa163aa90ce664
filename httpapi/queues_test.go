package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"
)

// queueNode is a node whose queues can be changed.
type queueNode struct {
	*fakeNode
	list   QueueList
	err    error
	change func(what string, c QueueChange) (QueueChanged, error)
}

func (n *queueNode) Queues(context.Context) (QueueList, error) { return n.list, n.err }
func (n *queueNode) MoveQueue(_ context.Context, c QueueChange) (QueueChanged, error) {
	return n.change("move", c)
}
func (n *queueNode) DropQueue(_ context.Context, c QueueChange) (QueueChanged, error) {
	return n.change("drop", c)
}

func newQueueNode() *queueNode {
	since := noon
	return &queueNode{fakeNode: newFakeNode(), list: QueueList{Queues: []Queue{
		{Spool: "o1", Queue: "images@c1", Cluster: "images", Collector: "c1", Files: 3, AtLeast: true, OldestS: 4.5, Status: StatusOK},
		{Spool: "o1", Queue: "images@", Cluster: "images", Files: 2, OldestS: 60, Status: StatusStuck, Reason: "no collector", Remedy: "start one", Since: &since},
	}}}
}

func (n *queueNode) admin(log *strings.Builder) http.Handler {
	return NewAdmin(AdminConfig{Node: n, Logger: newTextLogger(log)})
}

// TestQueuesWireForm pins the JSON that other programs rely on.
func TestQueuesWireForm(t *testing.T) {
	t.Parallel()
	n := newQueueNode()
	h := n.admin(new(strings.Builder))
	want := `{"queues":[{"spool":"o1","queue":"images@c1","cluster":"images","collector":"c1","files":3,"at_least":true,"oldest_s":4.5,"status":"ok"},` +
		`{"spool":"o1","queue":"images@","cluster":"images","files":2,"oldest_s":60,"status":"stuck","reason":"no collector",` +
		`"remedy":"start one","since":"2026-07-01T12:00:00Z"}],"time":"now"}` + "\n"
	if _, got := sendLine(t, h, "GET /v1/queues"); withoutTime(got) != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	n.list = QueueList{}
	if _, got := sendLine(t, h, "GET /v1/queues"); withoutTime(got) != `{"queues":[],"time":"now"}`+"\n" {
		t.Errorf("no queues: %s", got)
	}
}

func TestClientChangesQueues(t *testing.T) {
	t.Parallel()
	n := newQueueNode()
	var log strings.Builder
	c := newTestClient(t, n.admin(&log))
	var what string
	var got QueueChange
	n.change = func(w string, c QueueChange) (QueueChanged, error) {
		what, got = w, c
		return QueueChanged{Files: 3, Left: 1}, nil
	}

	list, err := c.Queues(t.Context())
	check(t, n.list, QueueList{Queues: list.Queues}, err)
	if time.Since(list.Time) > time.Minute {
		t.Errorf("the list has the time %v, want now", list.Time)
	}

	// A dry run returns the time to use as Before in the real request.
	start := time.Now()
	dry, err := c.MoveQueue(t.Context(), QueueChange{Queue: "c@c1", DryRun: true})
	if err != nil || dry.Files != 3 || dry.Left != 1 || dry.Time.Before(start) || !got.Before.Equal(dry.Time) || !got.DryRun {
		t.Errorf("dry run: %+v, %v; the node got %+v", dry, err, got)
	}
	if log.Len() > 0 {
		t.Errorf("a dry run was logged as a change: %s", log.String())
	}
	change := QueueChange{Spool: "o1", Queue: "images@", To: "c@c2", Before: dry.Time}
	done, err := c.MoveQueue(t.Context(), change)
	check(t, QueueChanged{Files: 3, Left: 1, Time: dry.Time}, done, err)
	check(t, change, got, nil)
	if what != "move" || !strings.Contains(log.String(), `queue=images@ to=c@c2 files=3 left=1`) {
		t.Errorf("%s; log: %s", what, log.String())
	}
	// A Before in the future is capped, so that it does not select files that arrive later.
	change = QueueChange{Queue: "c@c1", Before: time.Now().Add(time.Hour)}
	if _, err := c.DropQueue(t.Context(), change); err != nil || what != "drop" || got.Before.After(time.Now()) {
		t.Errorf("%s of files before %v: %v", what, got.Before, err)
	}
	n.change = func(string, QueueChange) (QueueChanged, error) { return QueueChanged{}, ErrNotFound }
	if _, err := c.DropQueue(t.Context(), QueueChange{Queue: "c@c9"}); !errors.Is(err, ErrNotFound) {
		t.Errorf("no such queue: %v", err)
	}
}

func TestInvalidQueueChanges(t *testing.T) {
	t.Parallel()
	h := newQueueNode().admin(new(strings.Builder)) // a change would panic
	for call, want := range map[string]string{
		`POST /v1/queues/move`:                              "bad-body",
		`POST /v1/queues/move {}`:                           "invalid",
		`POST /v1/queues/move {"queue":"c1"}`:               "invalid",
		`POST /v1/queues/move {"queue":"@c1"}`:              "invalid",
		`POST /v1/queues/drop {"queue":"c@../c1"}`:          "invalid",
		`POST /v1/queues/move {"queue":"c@c1@c2"}`:          "invalid",
		`POST /v1/queues/move {"queue":"c@c1","to":"c2"}`:   "invalid",
		`POST /v1/queues/move {"queue":"c@c1","to":"c@c1"}`: "invalid",
		`POST /v1/queues/drop {"queue":"c@c1","to":"c@c2"}`: "invalid",
		`POST /v1/queues/drop {"queue":"c@c1","dry":true}`:  "bad-body",
		`GET /v1/queues/drop`:                               "method",
		`DELETE /v1/queues`:                                 "method",
	} {
		if code, _ := sendLine(t, h, call); code != want {
			t.Errorf("%s: got %q, want %q", call, code, want)
		}
	}
	resp := request(h, "POST", "/v1/queues/drop", "localhost", map[string]string{"Sec-Fetch-Site": "cross-site"})
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("cross-origin request: got %d, want 403", resp.StatusCode)
	}
}
