package query

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// Handlers returns the handlers of the admin API for problems, spools, stages and traces, which may query all nodes.
func (o *Overview) Handlers() admin.Handlers {
	return admin.Handlers{
		"GET /v1/problems": o.serveProblems,
		"GET /v1/spools":   o.serveSpools,
		"GET /v1/stages":   o.serveStages,
		"GET /v1/trace":    o.serveTrace,
	}
}

func (o *Overview) serveStages(w http.ResponseWriter, r *admin.Request) error {
	timeout, err := r.JobsTimeout()
	if err != nil {
		return err
	}
	if o.cfg.IsClient {
		return httpapi.Problemf(httpapi.ErrClientOnly, "a site knows only its own jobs; ask a member for the jobs of all nodes")
	}
	return admin.WriteJSON(w, o.stages(r.Context(), timeout, true))
}

func (o *Overview) serveProblems(w http.ResponseWriter, r *admin.Request) error {
	ofAll, err := r.Flag("all")
	if err != nil {
		return err
	}
	if !ofAll {
		return admin.WriteLarge(w, r, o.cfg.Reporter.Problems())
	}
	list, err := o.ProblemsOfAll(r.Context())
	if err != nil {
		return err
	}
	return admin.WriteLarge(w, r, list)
}

func (o *Overview) serveSpools(w http.ResponseWriter, r *admin.Request) error {
	ofAll, err := r.Flag("all")
	if err != nil {
		return err
	}
	all := o.cfg.Reporter.Spools()
	all.Spools = withoutNilSlices(all.Spools)
	o.describeCommands(r, o.cfg.NodeID, all.Spools)
	if ofAll {
		all.Nodes = o.SpoolsOfAll(r.Context())
		for i := range all.Nodes {
			all.Nodes[i].Spools = withoutNilSlices(all.Nodes[i].Spools)
			o.describeCommands(r, all.Nodes[i].NodeID, all.Nodes[i].Spools)
		}
	}
	return admin.WriteJSON(w, all)
}

// describeCommands adds the failed commands to this node's spools. It removes the output of any node's commands unless
// the caller is an operator.
func (o *Overview) describeCommands(r *admin.Request, nodeID string, spools []httpapi.Spool) {
	for i, s := range spools {
		if s.Each == nil {
			continue
		}
		counts := *s.Each
		if nodeID == o.cfg.NodeID && counts.Retrying > 0 {
			counts.Failed = o.cfg.FailedCommand(s.Name)
		}
		if counts.Failed.LastLine != "" && r.Authorize(httpapi.RightOperate, "") != nil {
			counts.Failed.LastLine = ""
		}
		spools[i].Each = &counts
	}
}

// withoutNilSlices returns a copy of spools with empty slices instead of nil, so that the JSON has
// no null lists.
func withoutNilSlices(spools []httpapi.Spool) []httpapi.Spool {
	out := append([]httpapi.Spool{}, spools...)
	for i := range out {
		if out[i].Targets == nil {
			out[i].Targets = []httpapi.Target{}
		}
	}
	return out
}

// maxTracedName exceeds the length in bytes of any name or id.
const maxTracedName = 4096

func (o *Overview) serveTrace(w http.ResponseWriter, r *admin.Request) error {
	q, err := r.Query()
	if err != nil {
		return err
	}
	local, err := r.Flag("local")
	latest, latestErr := r.Flag("latest")
	before, beforeErr := time.Parse(time.RFC3339, q.Get("before"))
	switch name := q.Get("name"); {
	case err != nil || latestErr != nil:
		return cmp.Or(err, latestErr)
	case latest && name != "":
		return admin.BadQuery("name and latest cannot be combined")
	case !latest && (name == "" || len(name) > maxTracedName):
		return admin.BadQuery("name: want a file name or id")
	case q.Has("site") && (latest || local || q.Get("site") == ""):
		return admin.BadQuery("site needs name, and cannot be combined with local")
	case q.Has("before") && (latest || beforeErr != nil):
		return admin.BadQuery("before needs name, and a time such as 2026-07-01T00:00:00Z")
	}
	found, err := o.Trace(r.Context(), httpapi.TraceQuery{Name: q.Get("name"), Local: local, Site: q.Get("site"), Before: before})
	if err != nil {
		return err
	}
	if found.Steps == nil {
		found.Steps = []httpapi.Step{}
	}
	if found.Nodes == nil {
		found.Nodes = []httpapi.TracedNode{}
	}
	return admin.WriteJSON(w, found)
}

// Handlers returns the handlers of the admin API for the history.
func (h *History) Handlers() admin.Handlers {
	return admin.Handlers{"GET /v1/history": serveHistory(h.Deliveries), "GET /v1/history/page": h.servePage}
}

// historyQuery parses the filter of a request. It rejects parameters other than the filter's and
// those in others, because a mistyped filter would list everything.
func historyQuery(r *admin.Request, others ...string) (f httpapi.HistoryFilter, q url.Values, err error) {
	if q, err = r.Query(); err != nil {
		return f, nil, err
	}
	known := append([]string{"since", "until", "match", "cluster", "to", "outcome"}, others...)
	for _, key := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(known, key) {
			return f, nil, admin.BadQuery("unknown parameter %.40q: this request takes only %s", key, strings.Join(known, ", "))
		}
	}
	f.Match = q.Get("match")
	f.Cluster = q.Get("cluster")
	f.To = q.Get("to")
	f.Outcome = q.Get("outcome")
	if q.Has("site") {
		f.Sites = strings.Split(q.Get("site"), ",")
	}
	for key, to := range map[string]*time.Time{"since": &f.Since, "until": &f.Until} {
		*to, err = time.Parse(time.RFC3339, q.Get(key))
		if err != nil && q.Has(key) {
			return f, nil, admin.BadQuery("%s %.40q: want a time such as 2026-07-01T00:00:00Z, with a plus sign written as %%2B", key, q.Get(key))
		}
	}
	if err := f.Check(); err != nil {
		return f, nil, admin.BadQuery("%v", err)
	}
	return f, q, nil
}

// trailerGaps is the trailer in which a CSV response says how many nodes have a gap.
const trailerGaps = "Relay-History-Gaps"

// historyFlushInterval is the longest time for which buffered deliveries wait while others follow.
const historyFlushInterval = 200 * time.Millisecond

// serveHistory returns a handler that streams the result of deliveries, which is [History.Deliveries].
func serveHistory(
	deliveries func(context.Context, httpapi.HistoryFilter) (iter.Seq[httpapi.Delivery], func() []httpapi.HistoryNode),
) admin.Handler {
	return func(w http.ResponseWriter, r *admin.Request) error {
		f, q, err := historyQuery(r, "site", "format")
		if err != nil {
			return err
		}
		var out httpapi.HistoryWriter
		switch q.Get("format") {
		case "", "json":
			w.Header().Set("Content-Type", "application/json")
			out = httpapi.NewHistoryJSON(w)
		case "csv", "excel":
			w.Header().Set("Content-Type", "text/csv; charset=utf-8")
			w.Header().Set("Content-Disposition", `attachment; filename="history.csv"`)
			w.Header().Set("Trailer", trailerGaps)
			if out = httpapi.NewHistoryCSV(w); q.Get("format") == "excel" {
				out = httpapi.NewHistoryExcel(w)
			}
		default:
			return admin.BadQuery("format %.40q: want json, csv or excel", q.Get("format"))
		}
		flusher := http.NewResponseController(w)
		flushed := time.Time{}
		_ = flusher.Flush() // the client's timeout ends with the header
		all, nodes := deliveries(r.Context(), f)
		for d := range all {
			if out.Add(d) != nil {
				return nil // the client has disconnected
			}
			if time.Since(flushed) >= historyFlushInterval {
				// the next write reports an error
				_ = flusher.Flush()
				flushed = time.Now()
			}
		}
		covered := nodes()
		_ = out.End(covered) // the client may have disconnected
		w.Header().Set(trailerGaps, strconv.Itoa(httpapi.CountGaps(covered)))
		return nil
	}
}

func (h *History) servePage(w http.ResponseWriter, r *admin.Request) error {
	f, q, err := historyQuery(r, "after", "limit")
	if err != nil {
		return err
	}
	limit := httpapi.MaxHistoryPage
	if q.Has("limit") {
		if limit, err = strconv.Atoi(q.Get("limit")); err != nil || limit < 1 || limit > httpapi.MaxHistoryPage {
			return admin.BadQuery("limit: want a number from 1 to %d", httpapi.MaxHistoryPage)
		}
	}
	page, err := h.Page(r.Context(), f, q.Get("after"), limit)
	if err != nil {
		return err
	}
	if page.Deliveries == nil {
		page.Deliveries = []httpapi.Delivery{}
	}
	return admin.WriteJSON(w, page)
}
