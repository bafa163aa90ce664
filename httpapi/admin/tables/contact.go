package tables

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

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
		return admin.BadQuery("alive lists %d collectors: want at most %d", count, httpapi.MaxWatchHeartbeats)
	}
	for id := range strings.SplitSeq(ids, ",") {
		cluster, c, listed := table.FindCollector(id)
		if !listed || r.Authorize(httpapi.RightFollow, cluster) != nil || !c.External || c.Node == "" {
			return httpapi.Problemf(httpapi.ErrNotFound, "no client node has a collector %.100q", id)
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

// recordOlderSite records the long poll of a client node that is too old to send reports. Only its
// certificate identifies it.
func (p *poll) recordOlderSite() {
	const shortestPoll = 20 * time.Second // an older node's next poll may be that long
	if p.site != "" || p.wait == 0 || p.server.cfg.Static {
		return
	}
	if caller := p.r.Caller(); caller.Node != "" && caller.Token != "" {
		p.server.cfg.RecordContact(httpapi.SiteContact{
			NodeID:  caller.Node,
			Proven:  true,
			Caller:  caller,
			Address: httpapi.RemoteIP(p.r.Request),
			Every:   max(p.wait, shortestPoll),
		})
	}
}
