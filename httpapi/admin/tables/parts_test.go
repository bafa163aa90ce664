package tables

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

func TestOnlyAReaderOfOneClusterCausesACountOfItsBacklog(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		method, path  string
		mayRead, want bool
	}{
		{"GET", "/v1/clusters/shops", true, true},
		{"GET", "/v1/clusters/shops", false, false},
		{"HEAD", "/v1/clusters/shops", true, false},
		{"GET", "/v1/clusters", true, false},
	} {
		isCounted := false
		server := newFakeNetwork(1).server()
		server.cfg.Backlog = func(context.Context, string) httpapi.ClusterBacklog {
			isCounted = true
			return httpapi.ClusterBacklog{}
		}
		authorize := func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightRead && !tc.mayRead {
				return httpapi.ErrForbidden
			}
			return nil
		}
		resp := apitest.Request(admin.New(admin.Config{Authorize: authorize}, server.Handlers()), tc.method, tc.path, "localhost", nil)
		body := apitest.MustRead(t, resp)
		isShown := strings.Contains(body, `"backlog":{"unfinished":0,"failed":0,"available":0,"partial":false}`)
		if resp.StatusCode != http.StatusOK || isCounted != tc.want || isShown != tc.want {
			t.Errorf("%+v: status %d, counted %t: %s", tc, resp.StatusCode, isCounted, body)
		}
	}
}
