package httpapi

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// The endpoints of the Node.js network server. The Node.js collector calls /register at startup and
// as its heartbeat, and /remove when it exits. The Node.js uploader polls /clusters. Both read the
// JSON body and ignore all headers.
const (
	pathRegister = "/register"
	pathRemove   = "/remove"
	pathClusters = "/clusters"
)

// register serves GET /register?cluster=C&address=A[&id=I][&port=P].
func (a *admin) register(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := rejectWebPages(r); err != nil {
		return err
	}
	q, err := query(r)
	if err != nil {
		return err
	}
	reg, err := parseLegacyRegistration(q, r.RemoteAddr)
	if err != nil {
		return err
	}
	got, err := registerLegacy(n, r, reg)
	if err != nil {
		return err
	}
	setRecordedIndex(w, r)
	return writeJSON(w, legacyRegistered{got.ID, legacyPort(got.Port)})
}

// unregister serves GET /remove?id=I. Every failure has status 500, as with the Node.js server. Go
// clients find the cause in the code of the problem document.
func (a *admin) unregister(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := rejectWebPages(r); err != nil {
		return err
	}
	q, err := query(r)
	id := legacyParam(q, "id")
	if err == nil && fsm.CheckIdent(id) != nil {
		err = Problemf(ErrNotFound, "there is no collector %.100q", id)
	}
	if err == nil {
		err = n.Unregister(r.Context(), id)
	}
	if err != nil {
		p := problemOf(err)
		p.Status = http.StatusInternalServerError
		return fmt.Errorf("%w: %w", p, err)
	}
	a.cfg.Logger.Info("collector unregistered itself", "collector", id, "peer", r.RemoteAddr)
	setRecordedIndex(w, r)
	return writeJSON(w, map[string]int{"success": 1})
}

// legacyClusters serves GET /clusters.
func (a *admin) legacyClusters(w http.ResponseWriter, r *http.Request) error {
	table, err := a.cfg.Node.Clusters(r.Context(), 0, 0)
	if err == nil {
		table, _, err = a.visible(r, table)
	}
	if err != nil {
		return err
	}
	setIndex(w, table.Index)
	return writeTable(w, r, table.Legacy())
}

// parseLegacyRegistration parses the query. A parameter that is empty or "undefined" counts as
// absent. A missing or wildcard address is replaced with the caller's address.
func parseLegacyRegistration(q url.Values, remote string) (LegacyRegistration, error) {
	reg := LegacyRegistration{Cluster: legacyParam(q, "cluster"), ID: legacyParam(q, "id"), Address: legacyParam(q, "address")}
	if err := fsm.CheckIdent(reg.Cluster); err != nil {
		return reg, badQuery("cluster=%v", err)
	}
	if reg.ID != "" {
		if err := fsm.CheckIdent(reg.ID); err != nil {
			return reg, badQuery("id=%v", err)
		}
	}
	if ip, err := netip.ParseAddr(reg.Address); reg.Address == "" || err == nil && ip.IsUnspecified() {
		reg.Address = callerIP(remote)
	}
	if err := CheckHost(reg.Address); err != nil {
		return reg, err
	}
	if text := legacyParam(q, "port"); text != "" {
		port, err := strconv.Atoi(text)
		if err != nil || port < 1 || port > 65535 {
			return reg, badQuery("port=%.40q: want a number from 1 to 65535", text)
		}
		reg.Port = port
	}
	return reg, nil
}

// callerIP returns the remote address without its port.
func callerIP(remote string) string {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return ""
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	return host
}

// legacyParam returns a parameter of a legacy query, or "" if it is absent. The Node.js collector
// sends "undefined" for a missing value.
func legacyParam(q url.Values, key string) string {
	if v := q.Get(key); v != "undefined" {
		return v
	}
	return ""
}

// rejectWebPages rejects requests from web pages. The legacy GET requests change state, and any page
// could make a browser send them.
func rejectWebPages(r *http.Request) error {
	site := r.Header.Get("Sec-Fetch-Site")
	if r.Header.Get("Origin") != "" || site != "" && site != "none" {
		return Problemf(ErrCrossOrigin, "a web page may not register or remove collectors")
	}
	return nil
}

const (
	// leaderWait is how long the first registration of a Node.js collector waits for a leader.
	// The collector exits if that registration fails.
	leaderWait          = 20 * time.Second
	leaderRetryInterval = 200 * time.Millisecond
)

// isLegacyCaller reports whether a request comes from bucket-relay for Node.js, the only client
// that sends no User-Agent to the legacy endpoints.
func isLegacyCaller(r *http.Request) bool {
	if r.Method != http.MethodGet || r.UserAgent() != "" {
		return false
	}
	return r.URL.Path == pathRegister || r.URL.Path == pathRemove || r.URL.Path == pathClusters
}

// rejectLegacy writes an error response that the Node.js programs can handle. They read only the
// body and would mistake a problem document for a result: a collector would listen on a random
// port, and an uploader would exit.
func (a *admin) rejectLegacy(w http.ResponseWriter, r *http.Request, err error) {
	p := problemOf(err)
	a.cfg.Logger.Warn("rejected a request from bucket-relay for Node.js", "path", r.URL.Path, "host", r.Host, "peer", r.RemoteAddr, "err", err)
	status, body := legacyErrorResponse(r.URL, p.Status)
	if body != nil {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client may have disconnected
}

// legacyErrorResponse returns the status and body that replace a problem document. A collector that
// repeats its id and port is already running, and gets both back so that it continues. An uploader
// gets no clusters and leaves its files in place. All other requests get the Node.js server's empty
// 500, which makes a starting collector exit so that its supervisor restarts it.
func legacyErrorResponse(u *url.URL, status int) (int, []byte) {
	switch u.Path {
	case pathClusters:
		return status, []byte("{}\n")
	case pathRegister:
		reg, err := parseLegacyRegistration(u.Query(), "127.0.0.1:0") // the response has no address
		if err == nil && reg.ID != "" && reg.Port != 0 {
			if body, err := encodeJSON(legacyRegistered{reg.ID, legacyPort(reg.Port)}); err == nil {
				return status, body
			}
		}
	}
	return http.StatusInternalServerError, nil
}

// registerLegacy registers a collector. For a Node.js collector that is starting, it retries
// until there is a leader or leaderWait expires.
func registerLegacy(n Network, r *http.Request, reg LegacyRegistration) (Registered, error) {
	ctx := r.Context()
	end := time.Now().Add(leaderWait)
	for {
		got, err := n.Register(ctx, reg)
		waits := errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrNotInNetwork)
		if !waits || !isLegacyCaller(r) || reg.ID != "" || time.Now().After(end) {
			return got, err
		}
		select {
		case <-ctx.Done():
			return got, err
		case <-time.After(leaderRetryInterval):
		}
	}
}
