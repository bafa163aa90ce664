package page

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	nodepage "github.com/bucket-relay/bucket-relay/httpapi/page"
)

const (
	// queryTimeout limits a query, so that a hung node delays the diagram only briefly.
	queryTimeout = 1200 * time.Millisecond
	// cacheTime is shorter than on a node, so that the diagram shows a killed node at once.
	cacheTime = 400 * time.Millisecond
)

// Relay serves the nodes' own diagram on the demo's page. It queries the nodes itself, because the
// nodes of a static network do not know each other, and because the demo may kill any node. The
// nodes are queried only while the page is open.
//
// Mount it below http.StripPrefix. It serves the paths below /page/ of a node, and /nodes, which
// lists the names and addresses of the nodes.
type Relay struct {
	clients []*httpapi.Client
	page    http.Handler

	mu    sync.Mutex // guards the fields below, which hold the results of the last Survey
	nodes []nodeAddress
	table httpapi.Clusters // kept while no node responds
	sites []httpapi.Site
}

// nodeAddress identifies a node. Until the node responds, its name is its address.
type nodeAddress struct {
	Name    string `json:"name"`
	Address string `json:"address"` // host:port
	id      string
}

// NewRelay returns a Relay for the given admin API addresses. The caller must call Close.
func NewRelay(addrs []string) (*Relay, error) {
	if len(addrs) == 0 {
		return nil, errors.New("nodes: at least one address is required")
	}
	r := &Relay{}
	for _, addr := range addrs {
		c, err := httpapi.NewClient(addr)
		if err != nil {
			return nil, err
		}
		u, err := url.Parse(c.Addr())
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(r.nodes, func(n nodeAddress) bool { return n.Address == u.Host }) {
			return nil, fmt.Errorf("nodes: %s is listed twice", addr)
		}
		r.clients = append(r.clients, c)
		r.nodes = append(r.nodes, nodeAddress{Name: u.Host, Address: u.Host})
	}
	r.page = nodepage.New(nodepage.Config{Network: r, CacheTime: cacheTime})
	return r, nil
}

// Close closes the connections to the nodes.
func (r *Relay) Close() {
	for _, c := range r.clients {
		c.Close()
	}
}

func (r *Relay) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	switch req.URL.Path {
	case "/":
		http.NotFound(w, req) // the node's whole page needs the admin API
	case "/nodes":
		r.mu.Lock()
		nodes := slices.Clone(r.nodes)
		r.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(nodes) // the client may have disconnected
	default:
		r.page.ServeHTTP(w, req)
	}
}

// Survey implements [nodepage.Network]. It also stores the newest table and the sites.
func (r *Relay) Survey(ctx context.Context) []nodepage.NodeReport {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	results := make([]queryResult, len(r.clients))
	var wg sync.WaitGroup
	for i, c := range r.clients {
		wg.Go(func() { results[i] = query(ctx, c) })
	}
	wg.Wait()

	r.mu.Lock()
	defer r.mu.Unlock()
	hasTable := false
	var reports []nodepage.NodeReport
	for i, result := range results {
		node := &r.nodes[i]
		node.Name = cmp.Or(result.report.Name, node.Name)
		node.id = cmp.Or(result.report.NodeID, node.id)
		result.report.Name = node.Name
		result.report.NodeID = node.id
		reports = append(reports, result.report)
		if result.report.Error == "" && (!hasTable || result.table.Index > r.table.Index) {
			r.table = result.table
			r.sites = result.sites.Sites
			hasTable = true
		}
	}
	return reports
}

// queryResult holds one node's responses.
type queryResult struct {
	report nodepage.NodeReport
	table  httpapi.Clusters
	sites  httpapi.SiteList
}

func query(ctx context.Context, c *httpapi.Client) (result queryResult) {
	var reportErr, tableErr error
	var wg sync.WaitGroup
	wg.Go(func() { result.report, reportErr = nodepage.QueryWithActivity(ctx, c) })
	wg.Go(func() { result.table, tableErr = c.Clusters(ctx, 0, 0) })
	wg.Go(func() { result.sites, _ = c.Sites(ctx) }) // a static network has no sites
	wg.Wait()
	if err := cmp.Or(reportErr, tableErr); err != nil {
		result.report.Error = err.Error()
	}
	return result
}

// Clusters implements [nodepage.Network].
func (r *Relay) Clusters(context.Context) (httpapi.Clusters, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.table, nil
}

// Sites implements [nodepage.Network].
func (r *Relay) Sites() []httpapi.Site {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sites
}

// QuerySite implements [nodepage.Network]. The demo's page has no list of sites.
func (r *Relay) QuerySite(context.Context, string) (nodepage.NodeReport, error) {
	return nodepage.NodeReport{}, httpapi.ErrNotFound
}
