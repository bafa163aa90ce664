package node

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// A request may allocate the sum of these costs in bytes. That includes garbage, and the copies that the simulated
// network makes, which are about two for each byte.
const (
	costPerByte = 12
	costPerFile = 8 << 10 // of a batch, for its result
	fixedCost   = 4 << 20
)

// costlyRequest is a request that tries to make a member allocate much memory.
type costlyRequest struct {
	name         string
	target       string // the path and query, if they differ from the route
	header       string // lines that end with CRLF
	body         string
	files        int // that get a result
	isCompressed bool
}

// costRig is a member with an inbox, and a site whose token has every scope that a site can get.
type costRig struct {
	*world
	hub, site *resident
	token     string
	inbox     string // host:port
}

func newCostRig(t *testing.T, inboxOption string) *costRig {
	r := &costRig{world: newWorld(t, "hub")}
	r.hub = r.members[0]
	r.hub.stop()
	settings := fmt.Sprintf(worldMember, "hub", `"hub:10090"`, 1)
	nodetest.MustWrite(t, filepath.Join(r.hub.dir, "relay.yaml"), strings.Replace(settings, "spool: in,", "spool: in, "+inboxOption+": true,", 1))
	r.hub.start()
	r.awaitOK(r.hub)
	token, err := r.hub.adminClient().NewToken(t.Context(), httpapi.TokenRequest{Site: "shop", Valid: "720h", Scopes: []string{"read", "send:*", "collect:*"}})
	r.must(err)
	r.token = token.Text
	r.site = r.add("shop", token.Text, fmt.Sprintf(worldSite, "shop", `"https://hub:10088"`))
	r.awaitOK(r.site)
	r.inbox = fmt.Sprint("hub:", r.hub.network.Clusters().Clusters["hub"].Collectors[0].Port)
	return r
}

// costResult is the response to a costlyRequest.
type costResult struct {
	*http.Response
	isBodyRead bool
	allocated  int
}

// send sends a request with the site's certificate and token. It sends the body only if the handler reads it.
func (r *costRig) send(address, route string, req costlyRequest) costResult {
	r.t.Helper()
	conn, err := r.site.access.Outgoing().Secure(r.t.Context(), address, r.Host("shop").Machine().Plain)
	r.must(err)
	var writing sync.WaitGroup
	defer writing.Wait()
	defer func() { _ = conn.Close() }()
	if req.isCompressed {
		conn = compress.NewPeer(compress.Always, nil, nil).Wrap(conn)
	}
	method, target, _ := strings.Cut(route, " ")
	if req.target != "" {
		target = req.target
	}
	head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: hub\r\nAuthorization: Bearer %s\r\nExpect: 100-continue\r\nContent-Length: %d\r\n%s\r\n",
		method, target, r.token, len(req.body), req.header)
	body, responses := []byte(req.body), bufio.NewReader(conn)

	var result costResult
	before := allocatedBytes()
	_, err = io.WriteString(conn, head)
	r.must(err)
	result.Response, err = http.ReadResponse(responses, nil)
	r.must(err)
	if result.StatusCode == http.StatusContinue {
		result.isBodyRead = true
		writing.Go(func() { _, _ = conn.Write(body) }) // the member may respond before the end
		result.Response, err = http.ReadResponse(responses, nil)
		r.must(err)
	}
	result.allocated = allocatedBytes() - before
	return result
}

func allocatedBytes() int {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.TotalAlloc)
}

// wantBounded sends the worst requests of a route.
func (r *costRig) wantBounded(address, route string, requests []costlyRequest) {
	r.t.Helper()
	isBodyRead := false
	for _, req := range requests {
		got := r.send(address, route, req)
		isBodyRead = isBodyRead || got.isBodyRead
		size := len(req.target) + len(req.header) + len(req.body)
		text := fmt.Sprintf("%s, %s: %d KiB get %d and allocate %d KiB", route, req.name, size>>10, got.StatusCode, got.allocated>>10)
		if got.allocated > costPerByte*size+costPerFile*req.files+fixedCost {
			r.t.Error(text)
			continue
		}
		r.t.Log(text)
	}
	if len(requests) > 0 && !isBodyRead {
		r.t.Errorf("%s reads the body of none of its worst requests", route)
	}
}

// wantListed fails the test if a route that the site reaches may have a body, and has no worst requests.
func (r *costRig) wantListed(address, route string) {
	r.t.Helper()
	got := r.send(address, route, costlyRequest{body: "{}"})
	isForbidden := got.StatusCode == http.StatusForbidden
	onlyReads := strings.HasPrefix(route, "GET ") || strings.HasPrefix(route, "HEAD ")
	if got.isBodyRead || (!isForbidden && !onlyReads) {
		r.t.Errorf("a site's token reaches %s, which lacks its worst requests", route)
	}
}

// The test is not parallel, because it measures the allocations of the process.
func TestThreatRequestOfASiteCostsWhatItsSizeSuggests(t *testing.T) {
	tier.NoRace(t)
	simnet.Test(t, func(t *testing.T) {
		r := newCostRig(t, "tree")
		const hub = "hub:" + httpapi.DefaultPort
		worst := worstAdminRequests(r.site.id.Get().NodeID)
		pathValue := regexp.MustCompile(`\{\w+\}`)
		for _, route := range admin.Routes() {
			if _, isListed := worst[route.Pattern()]; !isListed {
				r.wantListed(hub, pathValue.ReplaceAllString(route.Pattern(), "x"))
			}
		}
		for _, route := range slices.Sorted(maps.Keys(worst)) {
			r.wantBounded(hub, pathValue.ReplaceAllString(route, "x"), worst[route])
		}

		worst = worstInboxRequests(t)
		for _, path := range []string{"/", "/file"} {
			allowed := r.send(r.inbox, "OPTIONS "+path, costlyRequest{}).Header.Get("Allow")
			for method := range strings.SplitSeq(allowed, ", ") {
				if _, isListed := worst[method+" "+path]; !isListed {
					r.wantListed(r.inbox, method+" "+path)
				}
			}
		}
		for _, route := range slices.Sorted(maps.Keys(worst)) {
			r.wantBounded(r.inbox, route, worst[route])
		}
	})
}

func TestThreatRequestToAWorkerCostsWhatItsSizeSuggests(t *testing.T) {
	tier.NoRace(t)
	if !config.SupportsProcessed(disktest.MemDir(t)) {
		t.Skip("the file system has no extended attributes")
	}
	simnet.Test(t, func(t *testing.T) {
		r := newCostRig(t, "worker")
		for _, action := range []string{"inspect", "withdraw", "withdraw-retries", "restore", "remove"} {
			r.wantBounded(r.inbox, "RELAY-ASK /"+action, worstQueries())
		}
	})
}
