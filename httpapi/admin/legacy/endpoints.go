package legacy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	pathRegister = "/register"
	pathRemove   = "/remove"
	pathClusters = "/clusters"
)

// Network is the part of a node's network that the legacy endpoints use.
type Network interface {
	// Clusters returns the table.
	Clusters() httpapi.Clusters
	// Register handles a registration or heartbeat of a collector.
	Register(ctx context.Context, reg httpapi.LegacyRegistration) (httpapi.Registered, error)
	// Unregister removes a collector by its id.
	Unregister(ctx context.Context, id string) error
}

// Handlers returns the handlers of the legacy endpoints. A static network serves only the table.
func Handlers(n Network, static bool) admin.Handlers {
	e := endpoints{n}
	handlers := admin.Handlers{"GET " + pathClusters: e.clusters}
	if !static {
		handlers["GET "+pathRegister] = e.register
		handlers["GET "+pathRemove] = e.unregister
	}
	return handlers
}

type endpoints struct{ network Network }

// register serves GET /register?cluster=C&address=A[&id=I][&port=P].
func (e endpoints) register(w http.ResponseWriter, r *admin.Request) error {
	if err := rejectWebPages(r); err != nil {
		return err
	}
	q, err := r.Query()
	if err != nil {
		return err
	}
	reg, err := parseRegistration(q, r.RemoteAddr)
	if err != nil {
		return err
	}
	got, err := e.awaitRegistration(r, reg)
	if err != nil {
		return err
	}
	admin.SetChangedIndex(w, r)
	return admin.WriteJSON(w, httpapi.Registered{ID: got.ID, Port: got.Port})
}

// unregister serves GET /remove?id=I. Every failure has status 500, as with the Node.js server. Go
// clients find the cause in the code of the problem document.
func (e endpoints) unregister(w http.ResponseWriter, r *admin.Request) error {
	if err := rejectWebPages(r); err != nil {
		return err
	}
	id, err := e.removeCollector(r)
	if err != nil {
		p := httpapi.ProblemOf(err)
		p.Status = http.StatusInternalServerError
		return fmt.Errorf("%w: %w", p, err)
	}
	r.ChangeLog().Info("collector unregistered itself", "collector", id)
	admin.SetChangedIndex(w, r)
	return admin.WriteJSON(w, map[string]int{"success": 1})
}

// removeCollector unregisters the collector that the request names, and returns its id.
func (e endpoints) removeCollector(r *admin.Request) (string, error) {
	q, err := r.Query()
	if err != nil {
		return "", err
	}
	id := param(q, "id")
	if fsm.CheckIdent(id) != nil {
		return "", httpapi.Problemf(httpapi.ErrNotFound, "there is no collector %.100q", id)
	}
	return id, e.network.Unregister(r.Context(), id)
}

// clusters serves GET /clusters.
func (e endpoints) clusters(w http.ResponseWriter, r *admin.Request) error {
	table, err := r.Visible(e.network.Clusters())
	if err != nil {
		return err
	}
	admin.SetIndex(w, table.Index)
	return admin.WriteLarge(w, r, table.Legacy())
}

// parseRegistration parses the query. A parameter that is empty or "undefined" counts as
// absent. A missing or wildcard address is replaced with the caller's address.
func parseRegistration(q url.Values, remote string) (httpapi.LegacyRegistration, error) {
	reg := httpapi.LegacyRegistration{Cluster: param(q, "cluster"), ID: param(q, "id"), Address: param(q, "address")}
	if err := fsm.CheckIdent(reg.Cluster); err != nil {
		return reg, admin.BadQuery("cluster=%v", err)
	}
	if reg.ID != "" {
		if err := fsm.CheckIdent(reg.ID); err != nil {
			return reg, admin.BadQuery("id=%v", err)
		}
	}
	ip, err := netip.ParseAddr(reg.Address)
	isEveryInterface := err == nil && ip.IsUnspecified()
	if reg.Address == "" || isEveryInterface {
		reg.Address = callerIP(remote)
	}
	if err := httpapi.CheckHost(reg.Address); err != nil {
		return reg, err
	}
	if text := param(q, "port"); text != "" {
		port, err := strconv.Atoi(text)
		if err != nil || port < 1 || port > 65535 {
			return reg, admin.BadQuery("port=%.40q: want a number from 1 to 65535", text)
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

// param returns a parameter of a legacy query, or "" if it is absent. The Node.js collector
// sends "undefined" for a missing value.
func param(q url.Values, key string) string {
	if v := q.Get(key); v != "undefined" {
		return v
	}
	return ""
}

// rejectWebPages rejects requests from web pages. The legacy GET requests change state, and any page
// could make a browser send them.
func rejectWebPages(r *admin.Request) error {
	site := r.Header.Get("Sec-Fetch-Site")
	isFetchedByPage := site != "" && site != "none"
	if r.Header.Get("Origin") != "" || isFetchedByPage {
		return httpapi.Problemf(httpapi.ErrCrossOrigin, "a web page may not register or remove collectors")
	}
	return nil
}

// leaderWait is how long the first registration of a Node.js collector waits for a leader. The collector
// exits if that registration fails.
const leaderWait = 20 * time.Second

// isLegacyCaller reports whether a request comes from bucket-relay for Node.js, the only client
// that sends no User-Agent to the legacy endpoints.
func isLegacyCaller(r *admin.Request) bool {
	if r.Method != http.MethodGet || r.UserAgent() != "" {
		return false
	}
	return r.URL.Path == pathRegister || r.URL.Path == pathRemove || r.URL.Path == pathClusters
}

// Reject writes an error response that the Node.js programs can handle. They read only the
// body and would mistake a problem document for a result: a collector would listen on a random
// port, and an uploader would exit. It reports false, and writes nothing, for any other caller.
func Reject(w http.ResponseWriter, r *admin.Request, err error) bool {
	if !isLegacyCaller(r) {
		return false
	}
	p := httpapi.ProblemOf(err)
	r.Logger().Warn("rejected a request from bucket-relay for Node.js", "path", r.URL.Path, "host", r.Host, "peer", r.RemoteAddr, "err", err)
	status, body := errorResponse(r.URL, p.Status)
	if body != nil {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client may have disconnected
	return true
}

// errorResponse returns the status and body that replace a problem document. A collector that
// repeats its id and port is already running, and gets both back so that it continues. An uploader
// gets no clusters and leaves its files in place. All other requests get the Node.js server's empty
// 500, which makes a starting collector exit so that its supervisor restarts it.
func errorResponse(u *url.URL, status int) (int, []byte) {
	switch u.Path {
	case pathClusters:
		return status, []byte("{}\n")
	case pathRegister:
		reg, err := parseRegistration(u.Query(), "127.0.0.1:0") // the response has no address
		if err == nil && reg.ID != "" && reg.Port != 0 {
			if body, err := json.Marshal(httpapi.Registered{ID: reg.ID, Port: reg.Port}); err == nil {
				return status, append(body, '\n')
			}
		}
	}
	return http.StatusInternalServerError, nil
}

// awaitRegistration registers a collector. For a Node.js collector that is starting, it retries
// until there is a leader or leaderWait expires.
func (e endpoints) awaitRegistration(r *admin.Request, reg httpapi.LegacyRegistration) (httpapi.Registered, error) {
	ctx := r.Context()
	end := time.Now().Add(leaderWait)
	var backoff retry.Backoff
	for {
		got, err := e.network.Register(ctx, reg)
		waits := errors.Is(err, httpapi.ErrNoLeader) || errors.Is(err, httpapi.ErrNoQuorum) || errors.Is(err, httpapi.ErrNotInNetwork)
		if !waits || !isLegacyCaller(r) || reg.ID != "" || time.Now().After(end) {
			return got, err
		}
		if !await.Sleep(ctx, backoff.Next(retry.Poll)) {
			return got, err
		}
	}
}
