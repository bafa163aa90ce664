package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// fakeNode is a Node that returns the values in its fields.
type fakeNode struct {
	status   Status
	spools   Spools
	blocked  string
	clusters func(ctx context.Context, index uint64, wait time.Duration) (Clusters, error)
	numbers  *NetworkNumbers // nil if the node has no network metrics
	queues   QueueList
	dead     DeadList
	retry    func(id string) error
	remove   func(id string) error

	reloaded    Reloaded
	notReloaded error
}

func (f *fakeNode) Status() Status  { return f.status }
func (f *fakeNode) Spools() Spools  { return f.spools }
func (f *fakeNode) Blocked() string { return f.blocked }
func (f *fakeNode) Clusters(ctx context.Context, index uint64, wait time.Duration) (Clusters, error) {
	return f.clusters(ctx, index, wait)
}
func (f *fakeNode) NetworkNumbers() (NetworkNumbers, bool) {
	if f.numbers == nil {
		return NetworkNumbers{}, false
	}
	return *f.numbers, true
}
func (f *fakeNode) Pause(_ context.Context, p Pause) error {
	f.status.Pauses = append(f.status.Pauses, p)
	return nil
}
func (f *fakeNode) Resume(_ context.Context, kind, name string) error {
	was := len(f.status.Pauses)
	f.status.Pauses = slices.DeleteFunc(f.status.Pauses, func(p Pause) bool { return p.Kind == kind && p.Name == name })
	if len(f.status.Pauses) == was {
		return ErrNotFound
	}
	return nil
}
func (f *fakeNode) ReloadFile(context.Context) (Reloaded, error) { return f.reloaded, f.notReloaded }
func (f *fakeNode) Queues(context.Context) (QueueList, error)    { return f.queues, nil }
func (f *fakeNode) MoveQueue(context.Context, QueueChange) (QueueChanged, error) {
	return QueueChanged{}, errors.New("unexpected call of MoveQueue")
}
func (f *fakeNode) SkipInQueue(_ context.Context, s QueueSkip) (QueueSkipped, error) {
	return QueueSkipped{Name: s.Name, ID: "1"}, nil
}

func (f *fakeNode) DropQueue(context.Context, QueueChange) (QueueChanged, error) {
	return QueueChanged{}, errors.New("unexpected call of DropQueue")
}
func (f *fakeNode) ListDead(_ context.Context, filter DeadFilter, after string, limit int) (DeadList, error) {
	return filter.page(f.dead, after, limit), nil
}
func (f *fakeNode) RetryDeadAll(_ context.Context, filter DeadFilter) (DeadChanged, error) {
	return f.changeDead(filter, f.retry)
}
func (f *fakeNode) RemoveDeadAll(_ context.Context, filter DeadFilter) (DeadChanged, error) {
	return f.changeDead(filter, f.remove)
}

// changeDead changes the selected dead letters one by one. If the filter names a single id, an
// error other than ErrNotFound fails the whole call.
func (f *fakeNode) changeDead(filter DeadFilter, change func(id string) error) (done DeadChanged, err error) {
	ids := filter.IDs
	if ids == nil {
		ids = deadIDs(filter.page(f.dead, "", len(f.dead.Dead)).Dead)
	}
	for _, id := range ids {
		switch err := change(id); {
		case err == nil:
			done.Done(id)
		case len(filter.IDs) == 1 && !errors.Is(err, ErrNotFound):
			return done, err
		default:
			done.Fail(id, err)
		}
	}
	return done, nil
}

func newFakeNode() *fakeNode {
	table := NewClusters(fsm.Table{Index: 7, Clusters: map[fsm.ClusterName]fsm.Cluster{
		"cluster1": {Name: "cluster1", Collectors: []fsm.Collector{
			{ID: "c1", Cluster: "cluster1", Address: "127.0.0.1", Port: 10100},
		}},
		"keyed": {
			Name: "keyed", Mode: fsm.ModeKey, Key: regexp.MustCompile(`^(\d+)-`), FailoverAfter: 30 * time.Second,
		},
	}}, nil)
	unexpected := func(id string) error { return fmt.Errorf("unexpected call for %q", id) }
	return &fakeNode{
		status: Status{Version: "v1", NodeID: "id", Name: "n1", Role: RoleStatic, Index: 7, Ready: true, UptimeS: 1.5},
		clusters: func(context.Context, uint64, time.Duration) (Clusters, error) {
			return table, nil
		},
		retry: unexpected, remove: unexpected,
	}
}

func newTestAdmin(f *fakeNode) http.Handler {
	return NewAdmin(AdminConfig{Node: f, Hosts: []string{"relay.example"}})
}
