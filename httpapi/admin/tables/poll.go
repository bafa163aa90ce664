package tables

import (
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// MaxPolls limits concurrent long polls. It is below the listener's connection limit, so that a node
// with many polls can still be administered.
const MaxPolls = 3072

// maxCatchUp limits the wait of a caller whose table is newer than this node's. Usually the node is
// briefly behind. Otherwise the table was rolled back, and the caller must find out.
const maxCatchUp = 2 * time.Second

// restPerPoll is how long a site's poll ignores the table after a change outside its view, for each waiting poll.
// All polls together then examine at most 2,000 tables a second, however fast the table changes.
const restPerPoll = 500 * time.Microsecond

// poll is one request for a view of the table.
type poll struct {
	server *Server
	r      *admin.Request
	query  url.Values
	site   string        // empty unless the caller asks for the view of a site
	index  uint64        // of the caller's table
	tag    string        // of the caller's view; may be empty
	wait   time.Duration // with jitter

	interrupted <-chan struct{} // see Runs.BeginPoll; may be nil

	scope   scope // as of the last refresh
	current view
	base    *view // the view with the site's tag; nil if it is unknown
}

// newPoll parses a request. The poll has no view until refresh is called.
func (s *Server) newPoll(r *admin.Request) (*poll, error) {
	q, err := r.Query()
	if err != nil {
		return nil, err
	}
	p := &poll{server: s, r: r, query: q}
	p.index, p.wait, err = waitQuery(q)
	if err != nil {
		return nil, err
	}
	isFollower := q.Has("site") || p.index > 0 || p.wait > 0
	if isFollower && s.cfg.CheckFollower != nil {
		if err := s.cfg.CheckFollower(r.Request, q.Get("site"), q.Get("network"), p.index); err != nil {
			return nil, err
		}
	}
	if s.cfg.Static || !q.Has("site") {
		return p, nil
	}
	p.site = q.Get("site")
	if err := fsm.CheckIdent(p.site); err != nil {
		return nil, admin.BadQuery("site %v", err)
	}
	if caller := r.Caller(); caller.Node != "" && caller.Token == "" {
		return nil, httpapi.Problemf(httpapi.ErrNoToken, "a site must send its token, because its certificate does not have its name")
	}
	networkID := q.Get("network")
	if err := fsm.CheckIdent(networkID); err != nil && networkID != "" {
		return nil, admin.BadQuery("network %v", err)
	}
	if s.cfg.CheckSite == nil {
		return p, nil
	}
	return p, s.cfg.CheckSite(r.Request, networkID, p.wait > 0)
}

// waitQuery parses ?index and ?wait. It caps the wait at MaxWait and adds jitter.
func waitQuery(q url.Values) (uint64, time.Duration, error) {
	var index uint64
	var wait time.Duration
	var err error
	if v := q.Get("index"); v != "" {
		if index, err = strconv.ParseUint(v, 10, 64); err != nil {
			return 0, 0, admin.BadQuery("index=%.40q: want a whole number", v)
		}
	}
	if v := q.Get("wait"); v != "" {
		if wait, err = time.ParseDuration(v); err != nil || wait < 0 {
			return 0, 0, admin.BadQuery("wait=%.40q: want a duration such as 60s", v)
		}
	}
	// Jitter spreads out the polls that started at the same time.
	wait = min(wait, httpapi.MaxWait)
	return index, wait + rand.N(wait/16+1), nil
}

// refresh brings the current view up to date, apart from hints of at most maxAge. It also looks for the
// view that a site has.
func (p *poll) refresh(maxAge time.Duration) error {
	recent, err := p.server.snapshots.current(p.server.cfg.Network, maxAge)
	if err != nil {
		return err
	}
	sc, err := scopeOf(p.r, p.site, recent[0].Clusters)
	if err != nil {
		return err
	}
	p.scope = sc
	p.current = recent[0].viewOf(sc)
	if p.site == "" || p.tag == "" {
		return nil
	}
	if p.isUnchanged() {
		p.base = new(p.current)
	}
	for i := 1; i < len(recent) && p.base == nil; i++ {
		if older := recent[i].viewOf(sc); older.tag == p.tag {
			p.base = &older
		}
	}
	return nil
}

// waitWhile refreshes the view after each change of the table while keepWaiting returns true, for at
// most wait. It returns ErrBusy if it would have to wait and too many polls are already waiting.
//
// A node that stops cancels its requests. The polls that are waiting then get a normal response. Later polls get
// ErrUnavailable, because their callers would repeat a successful poll without a pause.
func (p *poll) waitWhile(wait time.Duration, keepWaiting func() bool) error {
	if wait <= 0 || !keepWaiting() {
		return nil
	}
	if p.r.Context().Err() != nil {
		return httpapi.Problemf(httpapi.ErrUnavailable, "the node is stopping; use another node")
	}
	defer p.server.waiting.Add(-1)
	if p.server.waiting.Add(1) > MaxPolls {
		return httpapi.Problemf(httpapi.ErrBusy, "%d requests are already waiting for a change of the table; use another node", MaxPolls)
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	var rested <-chan time.Time // nil unless the poll rests
	for keepWaiting() {
		changed := p.current.of.changed
		if rested != nil {
			changed = nil
		}
		select {
		case <-p.r.Context().Done():
			return nil
		case <-p.interrupted:
			return p.refresh(snapshotLifetime)
		case <-timeout.C:
			return p.refresh(snapshotLifetime)
		case <-rested:
			rested = nil
			continue
		case <-changed:
		}
		if p.skipUnrelatedChange() {
			rested = time.After(time.Duration(p.server.Waiting()) * restPerPoll)
		} else if err := p.refresh(snapshotLifetime); err != nil {
			return err
		}
	}
	return nil
}

// skipUnrelatedChange advances a site's poll to the latest snapshot if the site's view is the same there, and reports
// whether it did. It saves the authorization, which is most of the cost of refresh. A revocation or a change of the
// site's rights changes the view, and the poll calls refresh before it responds.
func (p *poll) skipUnrelatedChange() bool {
	if p.site == "" || !p.isUnchanged() || p.isBehind() {
		return false
	}
	recent, err := p.server.snapshots.current(p.server.cfg.Network, snapshotLifetime)
	if err != nil {
		return false // refresh reports it
	}
	next := recent[0].viewOf(p.scope)
	if next.tag != p.tag {
		return false
	}
	p.current = next
	p.base = &next
	return true
}

func (p *poll) isBehind() bool    { return p.current.table.Index < p.index }
func (p *poll) isUnchanged() bool { return p.current.tag == p.tag }

// writeView responds with the current view, or with its difference from the view that a site has.
func (p *poll) writeView(w http.ResponseWriter) error {
	encode := p.current.encode
	if p.base != nil {
		if change, worthwhile := p.current.table.ChangeFrom(p.base.table, p.tag); worthwhile {
			encode = func() (*admin.Encoded, error) { return admin.Encode(change) }
		}
	}
	encoded, err := encode()
	if err != nil {
		return err
	}
	admin.SetIndex(w, p.current.table.Index)
	if !p.server.cfg.Static {
		w.Header().Set(httpapi.HeaderTag, p.current.tag)
	}
	encoded.Write(w, p.r)
	return nil
}

// hasRun reports whether the request is a poll of a site. A site sends HEAD only to test an address.
func (p *poll) hasRun() bool {
	return p.server.cfg.Runs != nil && p.site != "" && p.r.Method != http.MethodHead
}

// admitRun rejects the poll of a clone.
func (p *poll) admitRun() error {
	if !p.hasRun() {
		return nil
	}
	return p.server.cfg.Runs.Admit(p.r, p.site)
}

// recordRun is like admitRun, and records that the site's process is connected. The caller must call end after its response.
func (p *poll) recordRun() (end func(), err error) {
	if !p.hasRun() {
		return func() {}, nil
	}
	interrupted, endPoll, err := p.server.cfg.Runs.BeginPoll(p.r, p.site, p.tag != "")
	p.interrupted = interrupted
	return func() { endPoll(p.r.Context().Err() != nil) }, err
}

// recordHeartbeats repeats the registration of each collector in ?alive, with the interval in
// ?every. The caller needs the same rights as for the registration itself.
func (p *poll) recordHeartbeats() error {
	r := p.r
	q := p.query
	table := p.current.of.Clusters
	if !q.Has("alive") {
		return nil
	}
	ids := q.Get("alive")
	if count := strings.Count(ids, ",") + 1; count > httpapi.MaxWatchHeartbeats {
		return admin.BadQuery("alive lists %d inboxes: want at most %d", count, httpapi.MaxWatchHeartbeats)
	}
	for id := range strings.SplitSeq(ids, ",") {
		cluster, c, listed := table.FindCollector(id)
		if !listed || r.Authorize(httpapi.RightFollow, cluster) != nil || !c.External || c.Node == "" {
			return httpapi.Problemf(httpapi.ErrNotFound, "no client node has an inbox %.100q", id)
		}
		if err := r.Authorize(httpapi.RightCollect, cluster); err != nil {
			return err
		}
		if err := r.AuthorizeOwner(id, c.Node, c.External); err != nil {
			return err
		}
		reg := httpapi.Registration{Node: c.Node, Address: c.Address, Port: c.Port, External: true, Heartbeat: q.Get("every")}
		if err := reg.Check(); err != nil {
			return err
		}
		if _, err := p.server.cfg.Network.PutCollector(httpapi.AsHeartbeat(r.Context()), cluster, id, reg); err != nil {
			return err
		}
	}
	return nil
}

// recordReport records the contact and the report in a site's poll. It reports whether the site must
// send its report.
func (p *poll) recordReport() (wantsReport bool, err error) {
	r, q := p.r, p.query
	c := httpapi.SiteContact{NodeID: p.site, Serial: q.Get("report"), Address: httpapi.RemoteIP(r.Request)}
	if seconds, err := strconv.ParseInt(r.Header.Get(httpapi.HeaderClock), 10, 40); err == nil {
		c.Clock = time.Unix(seconds, 0)
	}
	if p.site == "" || c.Serial == "" {
		if p.site != "" && !c.Clock.IsZero() { // a site sends no report while its certificate seems to have expired
			c.Caller = r.Caller()
			c.Every = p.wait
			p.server.cfg.RecordContact(c)
		}
		return false, nil
	}
	if err := fsm.CheckIdent(c.Serial); err != nil {
		return false, admin.BadQuery("report %v", err)
	}
	c.Every, err = time.ParseDuration(q.Get("every"))
	if err != nil || c.Every < httpapi.MinHeartbeat || c.Every > httpapi.MaxHeartbeat {
		return false, admin.BadQuery("every=%.40q: want a duration from %v to %v", q.Get("every"), httpapi.MinHeartbeat, httpapi.MaxHeartbeat)
	}
	c.Proven = r.Authorize(httpapi.RightNode, c.NodeID) == nil
	if !c.Proven && (r.TLS != nil || r.Authorize(httpapi.RightLegacy, "") != nil) {
		if r.TLS != nil && len(r.TLS.PeerCertificates) == 0 { // the connection of a new site predates its certificate
			r.MarkRejectionLogged()
		}
		return false, httpapi.Problemf(httpapi.ErrForbidden, "only node %s may report as that node, and it must present its certificate", c.NodeID)
	}
	var report httpapi.SiteReport
	present, err := r.DecodeShortened(&report, httpapi.MaxReportList)
	if err != nil {
		return false, err
	}
	if present {
		c.Report = &report
	}
	c.Caller = r.Caller()
	return p.server.cfg.RecordContact(c), nil
}
