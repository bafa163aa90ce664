package page

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/login"
)

//go:embed static
var static embed.FS

// contentTypes maps the extensions of the served files to their content types.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
}

// policy is the page's Content-Security-Policy. It allows only resources from the same origin, and
// forbids inline scripts, inline styles and framing.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// defaultCacheTime is the default of [Config.CacheTime].
const defaultCacheTime = 2 * time.Second

// Config configures the page.
type Config struct {
	Network Network
	// Stages returns the jobs of the network by stage. It may be nil.
	Stages func(context.Context) httpapi.StageList
	// Table returns the table with the rights of the sites. If it is nil, the page knows no invitations.
	Table func() fsm.Table
	// Authorize determines only whether the page offers actions to a viewer. Nil allows everything.
	Authorize httpapi.Authorize
	// CacheTime is how long all viewers share the state that was collected from the nodes. Zero
	// means two seconds.
	CacheTime time.Duration
}

// New returns the handler for /, /login and /page/. The handler does not check that the viewer may read, so
// the caller must do that.
func New(cfg Config) http.Handler {
	cfg.CacheTime = cmp.Or(cfg.CacheTime, defaultCacheTime)
	return &handler{cfg: cfg, lock: make(chan struct{}, 1), last: &survey{}}
}

type handler struct {
	cfg Config

	lock chan struct{} // a lock that guards last; send to acquire it
	last *survey
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/page/")
	switch r.URL.Path {
	case "/":
		name = "index.html"
	case httpapi.PathLogin:
		name = "login.html"
	}
	switch name {
	case "network.json":
		serveJSON(w, r, h.view)
	case "rows.json":
		serveJSON(w, r, h.rows)
	case "sites.json":
		serveJSON(w, r, h.sites)
	case "site.json":
		serveJSON(w, r, h.site)
	default:
		asset(w, r, name)
	}
}

func serveJSON[T any](w http.ResponseWriter, r *http.Request, build func(*http.Request) (T, error)) {
	body, err := build(r)
	if err != nil {
		httpapi.WriteProblem(w, r, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // the client may have disconnected
}

func (h *handler) view(r *http.Request) (View, error) {
	s, err := h.currentSurvey(r.Context())
	if err != nil {
		return View{}, err
	}
	v := s.view(filterOf(r))
	v.Operate = h.cfg.Authorize.Check(r, httpapi.RightOperate, "") == nil
	v.Invite = v.Operate && login.MayInvite(r)
	return v, nil
}

// rows returns a [List], whose type of row depends on the request.
func (h *handler) rows(r *http.Request) (any, error) {
	s, err := h.currentSurvey(r.Context())
	if err != nil {
		return nil, err
	}
	of := r.FormValue("of")
	f := filterOf(r)
	from := offset(r)
	switch list := r.FormValue("list"); list {
	case "problems":
		return paginate(s.problemGroups[of], from), nil
	case "directories":
		return paginateBy(directoryRows, foldDirectories(matching(s.directories, f)), from), nil
	case "clusters":
		return paginate(matching(s.clusterRows, f), from), nil
	case "queues":
		return paginate(foldUnlessOpened(matching(s.queues[of], f), r.FormValue("workers"), sumQueues), from), nil
	case "nodes":
		return paginate(matching(s.nodeRows, f), from), nil
	case "spools":
		return paginate(s.spoolRows(of), from), nil
	case "dead":
		return paginate(matching(s.deadRows, f), from), nil
	default:
		return nil, fmt.Errorf("%w: list %.40q", httpapi.ErrNotFound, list)
	}
}

func (h *handler) sites(r *http.Request) (SiteList, error) {
	s, err := h.currentSurvey(r.Context())
	if err != nil {
		return SiteList{}, err
	}
	rows := sortedSites(matching(s.sites, filterOf(r)), r.FormValue("sort"), r.FormValue("reverse") != "")
	groups, rows := groupSites(rows, r.FormValue("by"), r.FormValue("group"))
	list := SiteList{Groups: groups, Sites: len(rows)}
	list.List = paginate(foldUnlessOpened(rows, r.FormValue("workers"), sumSites), offset(r))
	var unused []Invitation
	if h.cfg.Table != nil {
		unused = unusedInvitations(h.cfg.Table(), s.sites, s.at)
	}
	list.Invitations = paginate(matching(unused, filterOf(r)), 0)
	return list, nil
}

// site queries one site. The page calls it only on the operator's request, because the site's link
// may be metered.
func (h *handler) site(r *http.Request) (List[SpoolRow], error) {
	report, err := h.cfg.Network.QuerySite(r.Context(), r.FormValue("of"))
	if err != nil {
		p := httpapi.ProblemOf(err)
		if errors.Is(err, httpapi.ErrUnavailable) { // such a problem has no detail by default
			p.Detail = strings.TrimPrefix(err.Error(), httpapi.ErrUnavailable.Error()+": ")
		}
		return List[SpoolRow]{}, p
	}
	s, err := h.currentSurvey(r.Context())
	if err != nil {
		return List[SpoolRow]{}, err
	}
	rows := report.spoolRows(collectorNames{s.names.WithNamesOf(report.Queues)})
	return List[SpoolRow]{Rows: append([]SpoolRow{}, rows...), Total: len(rows), Size: len(rows)}, nil
}

// currentSurvey returns the cached survey, or makes a new one if that has expired.
func (h *handler) currentSurvey(ctx context.Context) (*survey, error) {
	select {
	case h.lock <- struct{}{}:
		defer func() { <-h.lock }()
	case <-ctx.Done():
		return nil, httpapi.ErrUnavailable
	}
	if time.Since(h.last.at) < h.cfg.CacheTime {
		return h.last, nil
	}
	var rights fsm.Table
	if h.cfg.Table != nil {
		rights = h.cfg.Table()
	}
	var stages httpapi.StageList
	var asking sync.WaitGroup
	if h.cfg.Stages != nil {
		asking.Go(func() { stages = h.cfg.Stages(ctx) })
	}
	s, err := takeSurvey(ctx, h.cfg.Network, rights, h.last)
	asking.Wait()
	if err != nil {
		return nil, err
	}
	s.stages = stages
	h.last = s
	return s, nil
}

// offset parses the parameter that gives the first row of a list.
func offset(r *http.Request) int {
	n, _ := strconv.Atoi(r.FormValue("from"))
	return max(0, n)
}

func filterOf(r *http.Request) filter { return newFilter(r.FormValue("filter")) }

// asset serves an embedded file. Browsers fetch it at every load, so a page never mixes files of
// two versions.
func asset(w http.ResponseWriter, r *http.Request, name string) {
	raw, err := static.ReadFile("static/" + name)
	if err != nil {
		httpapi.WriteProblem(w, r, httpapi.ErrNotFound)
		return
	}
	w.Header().Set("Content-Type", contentTypes[path.Ext(name)])
	w.Header().Set("Content-Security-Policy", policy)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(raw))
}
