package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	pathWatch = "/v1/watch"
	// HeaderTag carries a digest of the table in a response. Its presence also tells a client that
	// the node serves pathWatch.
	HeaderTag = "Relay-Tag"
	// MaxWatchHeartbeats limits the number of collectors whose heartbeats one [Watch] carries.
	MaxWatchHeartbeats = 100
)

// watch is the long poll of client nodes, which are often on metered links. It records the
// heartbeats in the request, and then waits until the table that the caller may see differs from
// ?tag. If ?wait expires first, the response is 204 without headers.
func (a *admin) watch(n Network, w http.ResponseWriter, r *http.Request) error {
	q, err := query(r)
	if err != nil {
		return err
	}
	index, wait, err := waitQuery(q)
	if err != nil {
		return err
	}
	if a.isSiteRequest(q) {
		return a.watchSite(n, w, r, q, index, wait)
	}
	a.recordOlderSite(r, wait)
	end := time.Now().Add(wait)
	table, err := a.await(r, index, 0)
	if err == nil && table.Index >= index { // an older table may have outdated addresses
		err = a.recordHeartbeats(n, r, q, table)
	}
	for ; err == nil; table, err = a.await(r, table.Index, max(0, time.Until(end))) {
		encoded, err := a.encodeVisible(r, table, true)
		if err != nil {
			return err
		}
		if encoded.tag() != q.Get("tag") {
			setIndex(w, table.Index)
			w.Header().Set(HeaderTag, encoded.tag())
			encoded.write(w, r)
			return nil
		}
		if !time.Now().Before(end) || r.Context().Err() != nil {
			clearHeaders(w)
			w.WriteHeader(http.StatusNoContent)
			return nil
		}
	}
	return err
}

// clearHeaders removes all headers from a response, to save bytes.
func clearHeaders(w http.ResponseWriter) {
	clear(w.Header())
	w.Header()["Date"] = nil // keeps net/http from adding it
}

// recordHeartbeats repeats the registration of each collector in ?alive, with the interval in
// ?every. The caller needs the same rights as for the registration itself.
func (a *admin) recordHeartbeats(n Network, r *http.Request, q url.Values, table Clusters) error {
	if !q.Has("alive") {
		return nil
	}
	ids := strings.Split(q.Get("alive"), ",")
	if len(ids) > MaxWatchHeartbeats {
		return badQuery("alive lists %d collectors: want at most %d", len(ids), MaxWatchHeartbeats)
	}
	for _, id := range ids {
		cluster, c, listed := table.FindCollector(id)
		if !listed || a.cfg.Authorize.Check(r, RightFollow, cluster) != nil || !c.External || c.Node == "" {
			return Problemf(ErrNotFound, "no client node has a collector %.100q", id)
		}
		if err := a.cfg.Authorize.Check(r, RightCollect, cluster); err != nil {
			return err
		}
		if err := a.checkOwner(r, id, c.Node, c.External); err != nil {
			return err
		}
		reg := Registration{Node: c.Node, Address: c.Address, Port: c.Port, External: true, Heartbeat: q.Get("every")}
		if err := reg.Check(); err != nil {
			return err
		}
		if _, err := n.PutCollector(AsHeartbeat(r.Context()), cluster, id, reg); err != nil {
			return err
		}
	}
	return nil
}

// FindCollector returns the collector with the given id, and the name of its cluster.
func (c Clusters) FindCollector(id string) (cluster string, found ClusterCollector, listed bool) {
	for name, cl := range c.Clusters {
		if i := slices.IndexFunc(cl.Collectors, func(m ClusterCollector) bool { return m.ID == id }); i >= 0 {
			return name, cl.Collectors[i], true
		}
	}
	return "", ClusterCollector{}, false
}
