//go:build unix

package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

func TestEachToReplacesAFileThroughAProxy(t *testing.T) {
	t.Parallel()
	s := remotetest.FakeSFTP(t, t.TempDir())
	var isAllowed atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isAllowed.Load() || r.Method != http.MethodConnect || r.Host != s.Proxy.Address {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		server, err := net.Dial("tcp", s.Address)
		if err != nil {
			return
		}
		defer func() { _ = server.Close() }()
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer func() { _ = client.Close() }()
		go func() { _, _ = io.Copy(client, io.MultiReader(strings.NewReader("HTTP/1.1 200 OK\r\n\r\n"), server)) }() // ends with the connections
		_, _ = io.Copy(server, client)
	}))
	t.Cleanup(proxy.Close)
	s.Proxy.Down.Store(true) // the address in --to works only through the HTTP proxy

	inbox := t.TempDir()
	if err := os.Mkdir(filepath.Join(inbox, ".relay"), 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(inbox, "a"), "today")
	s.Put(t, "a", "yesterday")
	log := runInBackground(t, "each", inbox, "--to", s.SFTP.URL, "--identity", s.SFTP.Identity, "--known-hosts", s.SFTP.KnownHosts,
		"--proxy", proxy.URL, "--overwrite", "--temp-name", "{name}.tmp")
	nodetest.Eventually(t, "the proxy's refusal", func() (bool, string) {
		return log.Has("does not allow CONNECT to "+s.Proxy.Address) && log.Has("ask the proxy's operator"), ""
	})
	isAllowed.Store(true)
	nodetest.Eventually(t, "the upload", func() (bool, string) { return s.Files(t)["a"] == "today", fmt.Sprint(s.Files(t)) })
}
