package node

import (
	"net/http"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestPlaintextGetsARedirectButNoChallenge(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, _ := closedNode(t, func(*config.Config) {})
		client := browser(t, n)
		client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		const html = "text/html,application/xhtml+xml,*/*;q=0.8"
		type headers = map[string]string
		for name, c := range map[string]struct {
			request    string // method, scheme and path
			header     headers
			status     int
			location   string
			challenges bool
		}{
			"the page":                  {"GET http /", headers{"Accept": html}, 307, "https://" + n.Addr() + "/", false},
			"a query":                   {"GET http /v1/trace?name=a%20b", headers{"Accept": html}, 307, "https://" + n.Addr() + "/v1/trace?name=a%20b", false},
			"a name outside http_names": {"GET http /", headers{"Accept": html, "Host": "hub.test:10088"}, 307, "https://hub.test:10088/", false},
			"the default port":          {"GET http /", headers{"Accept": html, "Host": "[::1]"}, 307, "https://[::1]:80/", false},
			"after the redirect":        {"GET https /", headers{"Accept": html}, 401, "", true},
			"a script of the page":      {"GET http /page/network.json", headers{"Accept": "*/*"}, 401, "", false},
			"a change":                  {"POST http /v1/reload", headers{"Accept": html}, 401, "", false},
			"a wrong token":             {"GET http /", headers{"Accept": html, "Authorization": "Bearer x"}, 401, "", false},
			"a probe":                   {"GET http /healthz", headers{"Accept": html}, 200, "", false},
			"a local proxy for TLS":     {"GET http /", headers{"Accept": html, "X-Forwarded-Proto": "https"}, 401, "", true},
		} {
			parts := strings.Fields(c.request)
			req, err := http.NewRequestWithContext(t.Context(), parts[0], parts[1]+"://"+n.Addr()+parts[2], nil)
			if err != nil {
				t.Fatal(err)
			}
			for k, v := range c.header {
				req.Header.Set(k, v)
			}
			req.Host = c.header["Host"]
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode != c.status || resp.Header.Get("Location") != c.location || (resp.Header.Get("WWW-Authenticate") != "") != c.challenges {
				t.Errorf("%s: %d %v", name, resp.StatusCode, resp.Header)
			}
		}
	})
}
