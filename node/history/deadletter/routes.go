package deadletter

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
)

// Handlers returns the handlers of the admin API for dead letters.
func (l *Letters) Handlers() admin.Handlers {
	if l.cfg.AtWorkers {
		return admin.Handlers{
			"GET /v1/failed":         l.serveList,
			"POST /v1/failed/retry":  serveMany("failed files retried", l.retry),
			"POST /v1/failed/remove": serveMany("failed files removed", l.remove),
		}
	}
	return admin.Handlers{
		"GET /v1/dead":             l.serveList,
		"POST /v1/dead/retry":      serveMany("dead letters requeued", l.retry),
		"POST /v1/dead/remove":     serveMany("dead letters removed", l.remove),
		"POST /v1/dead/{id}/retry": serveOne("dead letter requeued", l.retry),
		"DELETE /v1/dead/{id}":     serveOne("dead letter removed", l.remove),
	}
}

func (l *Letters) serveList(w http.ResponseWriter, r *admin.Request) error {
	f, after, limit, err := listQuery(r)
	if err != nil {
		return err
	}
	now := time.Now().UTC()
	list, err := l.list(r.Context(), f, after, limit)
	if err != nil {
		return httpapi.OrUnavailable(err)
	}
	list.Time = now
	list.AtWorkers = l.countAtWorkers(r.Context())
	if len(list.Dead) > 0 && l.cfg.CollectorNames != nil {
		view := display.Viewer{Names: l.cfg.CollectorNames}.View()
		names := view.Names()
		for i := range list.Dead {
			d := &list.Dead[i]
			d.CollectorName = names.OfQueue(httpapi.QueueName(d.Cluster, d.Collector))
			d.Host = names.Host(names.Node(d.Collector))
			d.Reason = view.Stored(d.Reason)
			d.Note = view.Stored(d.Note)
			if d.Cluster == "" && d.Collector == "" { // in an inbox, which has the id of its collector
				d.CollectorName = names.Name(d.Spool)
			}
		}
	}
	return admin.WriteJSON(w, list)
}

// listQuery parses the parameters of GET /v1/dead. It rejects unknown parameters, because a
// mistyped filter would list everything.
func listQuery(r *admin.Request) (f httpapi.DeadFilter, after string, limit int, err error) {
	limit = httpapi.MaxDeadPage
	q, err := r.Query()
	if err != nil {
		return f, after, limit, err
	}
	texts := map[string]*string{
		"spool":     &f.Spool,
		"collector": &f.Collector,
		"cluster":   &f.Cluster,
		"stage":     &f.Stage,
		"code":      &f.Code,
		"name":      &f.Name,
		"after":     &after,
	}
	for key := range q {
		value := q.Get(key)
		switch text := texts[key]; {
		case text != nil:
			*text = value
		case key == "before":
			f.Before, err = time.Parse(time.RFC3339, value)
			if err != nil {
				return f, after, limit, admin.BadQuery("before=%.40q: want a time like 2026-07-01T12:00:00Z", value)
			}
		case key == "limit":
			n, err := strconv.ParseUint(value, 10, 31)
			if err != nil {
				return f, after, limit, admin.BadQuery("limit=%.40q: want a number of files", value)
			}
			limit = min(int(n), httpapi.MaxDeadPage)
		default:
			return f, after, limit, admin.BadQuery("unknown parameter %.40q", key)
		}
	}
	return f, after, limit, f.Check()
}

// serveMany returns a handler that changes the dead letters that the filter in the body selects.
func serveMany(action string, change func(context.Context, httpapi.DeadFilter) (httpapi.DeadChanged, error)) admin.Handler {
	return func(w http.ResponseWriter, r *admin.Request) error {
		var f httpapi.DeadFilter
		if err := r.Decode(&f); err != nil {
			return err
		}
		if err := f.Check(); err != nil {
			return err
		}
		done, err := change(r.Context(), f)
		if done.Files > 0 || done.Failed > 0 {
			filter, _ := json.Marshal(f) // strings and a time always marshal
			r.ChangeLog().Info("dead letters changed by request", "change", action, "filter", fmt.Sprintf("%.512s", filter),
				"files", done.Files, "failed", done.Failed)
		}
		if err != nil {
			return httpapi.OrUnavailable(err)
		}
		done.Render(r.Renderer())
		return admin.WriteJSON(w, done)
	}
}

// serveOne returns a handler that changes the dead letter with the id in the path.
func serveOne(action string, change func(context.Context, httpapi.DeadFilter) (httpapi.DeadChanged, error)) admin.Handler {
	return func(w http.ResponseWriter, r *admin.Request) error {
		id := r.PathValue("id")
		done, err := change(r.Context(), httpapi.DeadFilter{IDs: []string{id}})
		if err != nil {
			return fmt.Errorf("dead letter %q: %w", id, httpapi.OrUnavailable(err))
		}
		if done.Files == 0 {
			return fmt.Errorf("dead letter %q: %w", id, httpapi.ErrNotFound)
		}
		r.ChangeLog().Info("dead letter changed by request", "change", action, "item", id)
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
}
