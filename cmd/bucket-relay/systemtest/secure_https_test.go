package systemtest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// writeSelfSigned writes a self-signed certificate and its private key.
func (w *world) writeSelfSigned(cert, key string, days int, names ...string) {
	w.t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		w.t.Fatal(err)
	}
	of := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: names, NotAfter: time.Now().Add(time.Duration(days) * 24 * time.Hour)}
	raw, err := x509.CreateCertificate(rand.Reader, of, of, &private.PublicKey, private)
	if err != nil {
		w.t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		w.t.Fatal(err)
	}
	w.writeFile(cert, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw})))
	w.writeFile(key, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})))
}

// browse sends an HTTPS request for the host name to the node, trusting the certificates in the file ca.
func (n *node) browse(name, path, ca string) (status int, err error) {
	n.w.t.Helper()
	roots := x509.NewCertPool()
	text, err := os.ReadFile(ca)
	if err != nil || !roots.AppendCertsFromPEM(text) {
		n.w.t.Fatalf("no certificate in %s: %v", ca, err)
	}
	token, err := os.ReadFile(filepath.Join(n.dataDir(), "token"))
	if err != nil {
		n.w.t.Fatal(err)
	}
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(n.admin, "http://"))
		},
	}}
	req, err := http.NewRequestWithContext(n.w.t.Context(), http.MethodGet, "https://"+name+path, nil)
	if err != nil {
		n.w.t.Fatal(err)
	}
	req.SetBasicAuth("", strings.TrimSpace(string(token)))
	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}

// A tool such as Certbot renews the certificate and reloads the node. An invalid file leaves the
// old certificate in use.
func TestReloadRenewsTheOperatorsCertificate(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	n := w.member("n1", w.netInbox("c1", "c"))
	bootstrapTogether(n)
	withKey(w.networkKey("key"), n)
	cert, key, ca := filepath.Join(w.dir, "cert.pem"), filepath.Join(w.dir, "cert.key"), filepath.Join(w.dir, "ca.pem")
	w.writeSelfSigned(cert, key, 3, "relay.example.com")
	n.start("BUCKET_RELAY_HTTPS_CERT="+cert, "BUCKET_RELAY_HTTPS_KEY="+key)
	n.awaitReady()
	text, err := n.cli("key", "ca")
	if err != nil {
		t.Fatalf("%v %s", err, text)
	}
	w.writeFile(ca, text)
	checkStatus := func(what, fragment string) {
		t.Helper()
		if text, err := n.cli("status"); err != nil || !strings.Contains(text, fragment) {
			t.Errorf("%s: no %q in the status: %v\n%s", what, fragment, err, text)
		}
	}
	checkStatus("at the start", "https    relay.example.com, until ")
	checkStatus("at the start", "the certificate for relay.example.com expires on ")
	for name, roots := range map[string]string{"relay.example.com": cert, "localhost": ca} {
		if status, err := n.browse(name, "/v1/status", roots); status != http.StatusOK {
			t.Errorf("request for host %s: %d, %v", name, status, err)
		}
	}

	old, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	w.writeSelfSigned(cert, filepath.Join(w.dir, "another.key"), 90, "relay.example.com")
	n.sighup("configuration not reloaded; the previous one stays")
	checkStatus("after reloading an invalid certificate", "cert.key is not the private key of the first certificate")
	w.writeFile(filepath.Join(w.dir, "old.pem"), string(old))
	if status, err := n.browse("relay.example.com", "/v1/status", filepath.Join(w.dir, "old.pem")); status != http.StatusOK {
		t.Errorf("after reloading an invalid certificate: %d, %v", status, err)
	}

	w.writeSelfSigned(cert, key, 90, "relay.example.com", "www.example.com")
	n.sighup("configuration reloaded")
	if status, err := n.browse("www.example.com", "/v1/status", cert); status != http.StatusOK {
		t.Errorf("after its renewal: %d, %v", status, err)
	}
	checkStatus("after its renewal", "https    relay.example.com, www.example.com, until ")
	if text, _ := n.cli("status"); strings.Contains(text, "expires on") || strings.Count(n.output(), "expires on") != 1 {
		t.Errorf("the warning is repeated:\n%s\n%s", text, n.output())
	}
	if !strings.Contains(n.output(), "level=WARN msg=configuration") {
		t.Errorf("the log has no warning:\n%s", n.output())
	}
}
