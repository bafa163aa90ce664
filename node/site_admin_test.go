package node

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// localToken returns the Authorization header of a command that can read the site's data directory.
func (r *resident) localToken() string {
	r.world.t.Helper()
	token, err := os.ReadFile(filepath.Join(r.cfg.DataDir, datadir.LocalTokenFile))
	r.world.must(err)
	return httpapi.LocalScheme + strings.TrimSpace(string(token))
}

// wantLocally sends a request such as "GET /" from the node's own host, checks the status and returns the body.
func (r *resident) wantLocally(status int, request, authorization, body string) string {
	t := r.world.t
	t.Helper()
	from := r.world.Host(r.name).Machine()
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return from.Plain(ctx, address) },
	}}
	method, path, _ := strings.Cut(request, " ")
	resp, text := fetch(t, client, method, "http://"+r.Addr()+path, authorization, body)
	if resp.StatusCode != status {
		t.Errorf("%s with %q: status %d, want %d: %s", request, authorization, resp.StatusCode, status, text)
	}
	return text
}

func TestThreatLocalUserCannotChangeASite(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		shop := newWorld(t, "hub").addSite("shop")
		former := shop.localToken()
		shop.stop()
		shop.start()
		pathValue := regexp.MustCompile(`\{\w+\}`)
		for _, route := range admin.Routes() {
			if route.Right == httpapi.RightNone || route.Right == httpapi.RightRead || route.Right == httpapi.RightFollow {
				continue
			}
			for _, authorization := range []string{"", httpapi.LocalScheme, httpapi.LocalScheme + "guess", former} {
				shop.wantLocally(http.StatusForbidden, pathValue.ReplaceAllString(route.Pattern(), "x"), authorization, "")
			}
		}
		for _, path := range []string{"/", "/healthz", "/metrics", "/v1/status", "/v1/spools", "/v1/queues", "/v1/dead", "/v1/clusters"} {
			shop.wantLocally(http.StatusOK, "GET "+path, "", "")
		}
		shop.wantLocally(http.StatusOK, "POST /v1/reload", shop.localToken(), "")
		shop.wantLocally(http.StatusOK, "POST /v1/reload", ":"+strings.TrimPrefix(shop.localToken(), httpapi.LocalScheme), "") // curl -u
	})
}

func TestPageOfASiteChangesItOnlyAfterALogin(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		shop := w.addSite("shop")
		newCode := func(authorization string) string {
			var link httpapi.LoginLink
			w.must(json.Unmarshal([]byte(shop.wantLocally(http.StatusOK, "POST /v1/login-links", authorization, "")), &link))
			return link.Code
		}
		if newCode(httpapi.LocalScheme+"guess") != "" {
			t.Error("a user without the local token got a login")
		}
		var login struct{ Session string }
		w.must(json.Unmarshal([]byte(shop.wantLocally(http.StatusOK, "POST /page/session", "", `{"code":"`+newCode(shop.localToken())+`"}`)), &login))
		shop.wantLocally(http.StatusOK, "POST /v1/pause", httpapi.SessionScheme+login.Session, `{"kind":"outbox","name":"`+shop.cfg.Uploaders[0].Name+`"}`)
	})
}
