package systemtest

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"strings"
)

// withLocalToken returns the node's HTTP client, extended to send the token in its data directory.
func withLocalToken(n *node) *http.Client {
	// The test checks deliveries, not the certificates of its own nodes.
	next := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	if n.http != nil {
		next.DialContext = n.http.Transport.(*http.Transport).DialContext
	}
	return &http.Client{Transport: localTokenTransport{filepath.Join(n.dataDir(), "token"), next}}
}

// localTokenTransport reads the token for each request, because a replaced node writes a new token.
type localTokenTransport struct {
	file string
	next http.RoundTripper
}

func (l localTokenTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	token, err := os.ReadFile(l.file)
	if err != nil {
		return nil, err
	}
	req = req.Clone(req.Context())
	req.URL.Scheme = "https" // a node accepts a token without TLS only on loopback
	req.SetBasicAuth("", strings.TrimSpace(string(token)))
	return l.next.RoundTrip(req)
}
