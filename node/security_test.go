package node

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// memberOf speaks HTTP as a member with these keys.
func memberOf(t *testing.T, ring *keyring.Ring) (*http.Client, *keyring.Identity) {
	t.Helper()
	i := keyring.NewMember(ring, keyring.Hosts{})
	transport := &http.Transport{DialTLSContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return i.Dial(ctx, addr, keyring.NameOf(""), false, func(ctx context.Context) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		})
	}}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}, i
}

// withKeys reloads a node with other keys.
func (n *Node) withKeys(keys ...keyring.Key) {
	next := n.cfg
	next.Security.Keys = keyring.NewRing(keys...)
	n.access.Reload(accessSettings(next))
}

// A connection that the old key proved is of no use after its removal, though its member has the new one.
func TestMembersGoOnWhenTheKeyOfTheirConnectionIsRemoved(t *testing.T) {
	t.Parallel()
	first, second := keyring.NewKey(time.Now()), keyring.NewKey(time.Now().Add(time.Second))
	n, _ := closedNode(t, func(c *config.Config) { c.Security.Keys = keyring.NewRing(first) })
	by, identity := memberOf(t, keyring.NewRing(first))
	url := "https://" + n.Addr() + "/v1/status"
	for _, step := range []func(){
		func() {},
		func() { n.withKeys(first, second); identity.Use(keyring.NewRing(first, second)) },
		func() { n.withKeys(second) },
	} {
		step()
		if resp, body := fetch(t, by, http.MethodGet, url, "", ""); resp.StatusCode != http.StatusOK {
			t.Errorf("%d %s", resp.StatusCode, body)
		}
	}
}

func TestThreatWhatIsUnderWayEndsWithItsKey(t *testing.T) {
	t.Parallel()
	first, second := keyring.NewKey(time.Now()), keyring.NewKey(time.Now().Add(time.Second))
	n, _ := closedNode(t, func(c *config.Config) { c.Security.Keys = keyring.NewRing(first) })
	member, _ := memberOf(t, keyring.NewRing(first))
	ended := make(chan error, 2)
	for by, authorization := range map[*http.Client]string{member: "", browser(t, n): "Bearer " + n.sign(time.Now(), keyring.ScopeRead)} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+n.Addr()+"/v1/clusters?index=1&wait=5m", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", authorization)
		go func() { // ends with the test at the latest
			resp, err := by.Do(req)
			if err == nil {
				_ = resp.Body.Close()
			}
			ended <- err
		}()
	}
	nodetest.Eventually(t, "both wait", func() (bool, string) {
		return n.access.OpenRequests() == 2, fmt.Sprint(n.access.OpenRequests())
	})
	n.withKeys(first, second)
	select {
	case err := <-ended:
		t.Fatalf("ended while its key is there: %v", err)
	default:
	}
	n.withKeys(second)
	for range 2 {
		if err := <-ended; err == nil {
			t.Error("answered after its key was removed")
		}
	}
}

// A proxy sends the requests of many over one connection.
func TestThreatATokenIsForItsRequestAlone(t *testing.T) {
	t.Parallel()
	n, _ := closedNode(t, func(c *config.Config) { c.Security.PlainFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")} })
	proxy, url := browser(t, n), "http://"+n.Addr()
	if resp, body := fetch(t, proxy, http.MethodGet, url+"/v1/status", ":"+n.sign(time.Now(), keyring.ScopeAdmin), ""); resp.StatusCode != http.StatusOK {
		t.Fatalf("%d %s", resp.StatusCode, body)
	}
	body, err := json.Marshal(map[string][]byte{"key": keyring.NewClientKey().Public()})
	if err != nil {
		t.Fatal(err)
	}
	if resp, body := fetch(t, proxy, http.MethodPost, url+"/v1/certificate", "", string(body)); resp.StatusCode == http.StatusOK || !strings.Contains(body, "requires a token") {
		t.Errorf("a certificate for the token of the request before: %d %s", resp.StatusCode, body)
	}
}

// heard passes on what it is sent to an address, and keeps it.
func heard(t *testing.T, to string) (address netip.AddrPort, all func() string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var said bytes.Buffer
	pass := func(from, to net.Conn) {
		_, _ = io.Copy(to, io.TeeReader(from, writerFunc(func(p []byte) (int, error) {
			mu.Lock()
			defer mu.Unlock()
			return said.Write(p)
		})))
		_, _ = from.Close(), to.Close()
	}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			on, err := net.Dial("tcp", to)
			if err != nil {
				_ = conn.Close()
				continue
			}
			running.Go(func() { pass(conn, on) })
			running.Go(func() { pass(on, conn) })
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		running.Wait()
	})
	return netip.MustParseAddrPort(ln.Addr().String()), func() string {
		mu.Lock()
		defer mu.Unlock()
		return said.String()
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestThreatAnEavesdropperReadsNoFile(t *testing.T) {
	t.Parallel()
	var said func() string
	n, _ := closedNode(t, func(c *config.Config) {
		own := c.Collectors[0]
		at, all := heard(t, net.JoinHostPort("127.0.0.1", strconv.Itoa(own.Port)))
		c.Table.Clusters["c"].Collectors[0].Port, said = int(at.Port()), all
	})
	mustWrite(t, filepath.Join(n.cfg.Uploaders[0].Spool, "salaries.csv"), "content")
	arrives(t, n, filepath.Join(n.cfg.Collectors[0].Spool, "salaries.csv"), "content")
	for _, word := range []string{"salaries", "content", "HTTP", "cluster"} {
		if got := said(); len(got) < 1000 || strings.Contains(got, word) {
			t.Errorf("%q can be read in %d bytes", word, len(got))
		}
	}
}
