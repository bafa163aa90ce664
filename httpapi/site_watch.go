package httpapi

import (
	"net/http"
	"net/url"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// HeaderReport, in a response to a site's poll, asks the site to repeat the poll with its report.
const HeaderReport = "Relay-Report"

// isSiteRequest reports whether a request for the table asks for the view of a site.
func (a *admin) isSiteRequest(q url.Values) bool { return a.cfg.Sites != nil && q.Has("site") }

// sitePoll is a request of a site for its view of the table.
type sitePoll struct {
	*admin
	r         *http.Request
	site, tag string
	index     uint64 // of the site's table

	current view
	base    *view // the view with the site's tag; nil if it is unknown
}

func (a *admin) newSitePoll(r *http.Request, q url.Values, index uint64) (*sitePoll, error) {
	p := &sitePoll{admin: a, r: r, site: q.Get("site"), tag: q.Get("tag"), index: index}
	if err := fsm.CheckIdent(p.site); err != nil {
		return nil, badQuery("site %v", err)
	}
	if caller := a.caller(r); caller.Node != "" && caller.Token == "" {
		return nil, Problemf(ErrNoToken, "a site must send its token, because its certificate does not have its name")
	}
	return p, p.refresh()
}

// refresh brings the current view up to date, and looks for the view that the site has.
func (p *sitePoll) refresh() error {
	scope, err := p.scopeOf(p.r, p.site)
	if err != nil {
		return err
	}
	recent, err := p.snapshots.current(p.r.Context(), p.cfg)
	if err != nil {
		return err
	}
	p.current = recent[0].viewOf(scope)
	if same := p.current; same.tag == p.tag {
		p.base = &same
	}
	for i := 1; i < len(recent) && p.base == nil && p.tag != ""; i++ {
		if older := recent[i].viewOf(scope); older.tag == p.tag {
			p.base = &older
		}
	}
	return nil
}

// waitWhile refreshes the view after each change of the table while keepWaiting returns true, for at
// most wait.
func (p *sitePoll) waitWhile(wait time.Duration, keepWaiting func() bool) error {
	if wait <= 0 || !keepWaiting() {
		return nil
	}
	defer p.polls.Add(-1)
	if p.polls.Add(1) > maxPolls {
		return errTooManyPolls()
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	for keepWaiting() {
		select {
		case <-p.r.Context().Done():
			return nil
		case <-timeout.C:
			return p.refresh()
		case <-p.current.of.changed:
		}
		if err := p.refresh(); err != nil {
			return err
		}
	}
	return nil
}

func (p *sitePoll) isBehind() bool    { return p.current.table.Index < p.index }
func (p *sitePoll) isUnchanged() bool { return p.current.tag == p.tag }

// writeView responds with the current view, or with its difference from the view that the site has.
func (p *sitePoll) writeView(w http.ResponseWriter) error {
	encode := p.current.encode
	if p.base != nil {
		if change, worthwhile := p.current.changeFrom(*p.base); worthwhile {
			encode = func() (*encodedTable, error) { return encodeTable(change) }
		}
	}
	encoded, err := encode()
	if err != nil {
		return err
	}
	setIndex(w, p.current.table.Index)
	w.Header().Set(HeaderTag, p.current.tag)
	encoded.write(w, p.r)
	return nil
}

// watchSite is like watch, for a request with ?site. It also records the site's report, and waits only
// for changes of the site's view. The 204 has a header only if the table has a new index or the member
// needs the report.
func (a *admin) watchSite(n Network, w http.ResponseWriter, r *http.Request, q url.Values, index uint64, wait time.Duration) error {
	end := time.Now().Add(wait)
	p, err := a.newSitePoll(r, q, index)
	if err != nil {
		return err
	}
	wantsReport, err := a.recordReport(r, q)
	if err != nil {
		return err
	}
	if err := p.waitWhile(min(wait, maxCatchUp), p.isBehind); err != nil {
		return err
	}
	if p.isBehind() { // an older table may have outdated addresses, and the site will use another member
		return p.writeView(w)
	}
	if err := a.recordHeartbeats(n, r, q, p.current.of.Clusters); err != nil {
		return err
	}
	if err := p.waitWhile(time.Until(end), func() bool { return p.isUnchanged() && !wantsReport }); err != nil {
		return err
	}
	if p.isUnchanged() {
		clearHeaders(w)
	}
	if wantsReport {
		w.Header().Set(HeaderReport, "wanted")
	}
	if !p.isUnchanged() {
		return p.writeView(w)
	}
	if p.current.table.Index != index {
		setIndex(w, p.current.table.Index)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// writeSiteView responds to GET /v1/clusters?site with the site's complete view.
func (a *admin) writeSiteView(w http.ResponseWriter, r *http.Request, q url.Values) error {
	q.Del("tag")
	p, err := a.newSitePoll(r, q, 0)
	if err != nil {
		return err
	}
	return p.writeView(w)
}
