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

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// memberClient returns an HTTP client that authenticates as a member with the given network keys.
func memberClient(t *testing.T, ring *keyring.Ring) (*http.Client, *keyring.Identity) {
	t.Helper()
	i, from := keyring.NewMember(ring, keyring.Hosts{}), simnet.Machine(t)
	transport := &http.Transport{DialTLSContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return i.Dial(ctx, addr, keyring.NameOf(""), false, func(ctx context.Context) (net.Conn, error) {
			return from.Plain(ctx, addr)
		})
	}}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}, i
}

// withKeys replaces the network keys of a running node.
func (n *Node) withKeys(keys ...keyring.Key) {
	next := n.cfg
	next.Security.Keys = keyring.NewRing(keys...)
	n.access.Reload(accessSettings(next))
}

// A connection that the old network key authenticated is closed when that key is removed. The member
// then reconnects with the new one.
func TestMembersReconnectWhenTheirNetworkKeyIsRemoved(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		first, second := keyring.NewKey(time.Now()), keyring.NewKey(time.Now().Add(time.Second))
		n, _ := closedNode(t, func(c *config.Config) { c.Security.Keys = keyring.NewRing(first) })
		client, identity := memberClient(t, keyring.NewRing(first))
		url := "https://" + n.Addr() + "/v1/status"
		for _, step := range []func(){
			func() {},
			func() { n.withKeys(first, second); identity.Use(keyring.NewRing(first, second)) },
			func() { n.withKeys(second) },
		} {
			step()
			if resp, body := fetch(t, client, http.MethodGet, url, "", ""); resp.StatusCode != http.StatusOK {
				t.Errorf("%d %s", resp.StatusCode, body)
			}
		}
	})
}

func TestThreatRemovingANetworkKeyAbortsItsRequests(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		first, second := keyring.NewKey(time.Now()), keyring.NewKey(time.Now().Add(time.Second))
		n, _ := closedNode(t, func(c *config.Config) { c.Security.Keys = keyring.NewRing(first) })
		member, _ := memberClient(t, keyring.NewRing(first))
		ended := make(chan error, 2)
		for client, authorization := range map[*http.Client]string{member: "", browser(t, n): "Bearer " + n.sign(time.Now(), keyring.ScopeRead)} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+n.Addr()+"/v1/clusters?index=1&wait=5m", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Authorization", authorization)
			go func() { // ends with the test at the latest
				resp, err := client.Do(req)
				if err == nil {
					_ = resp.Body.Close()
				}
				ended <- err
			}()
		}
		time.Sleep(time.Second)
		if len(ended) > 0 {
			t.Fatalf("a long poll is not in flight: %v", <-ended)
		}
		n.withKeys(first, second)
		time.Sleep(time.Second)
		select {
		case err := <-ended:
			t.Fatalf("request aborted although its network key is still valid: %v", err)
		default:
		}
		n.withKeys(second)
		for range 2 {
			if err := <-ended; err == nil {
				t.Error("request succeeded after its network key was removed")
			}
		}
	})
}

// A proxy sends the requests of many clients over one connection.
func TestThreatTokenAuthorizesOnlyItsOwnRequest(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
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
			t.Errorf("certificate issued for the token of the previous request: %d %s", resp.StatusCode, body)
		}
	})
}

// recordingProxy forwards connections to an address. all returns the bytes of both directions.
func recordingProxy(t *testing.T, to string) (address netip.AddrPort, all func() string) {
	t.Helper()
	ln, machine := simnet.Listen(t, "127.0.0.1:0"), simnet.Machine(t)
	var mu sync.Mutex
	var recorded bytes.Buffer
	pass := func(from, to net.Conn) {
		_, _ = io.Copy(to, io.TeeReader(from, writerFunc(func(p []byte) (int, error) {
			mu.Lock()
			defer mu.Unlock()
			return recorded.Write(p)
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
			on, err := machine.Plain(t.Context(), to)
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
		return recorded.String()
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestThreatAnEavesdropperReadsNoFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var recorded func() string
		n, _ := closedNode(t, func(c *config.Config) {
			own := c.Collectors[0]
			at, all := recordingProxy(t, net.JoinHostPort("127.0.0.1", strconv.Itoa(own.Port)))
			c.Table.Clusters["c"].Collectors[0].Port, recorded = int(at.Port()), all
		})
		nodetest.MustWrite(t, filepath.Join(n.cfg.Uploaders[0].Spool, "salaries.csv"), "content")
		awaitFile(t, n, filepath.Join(n.cfg.Collectors[0].Spool, "salaries.csv"), "content")
		for _, word := range []string{"salaries", "content", "HTTP", "cluster"} {
			if got := recorded(); len(got) < 1000 || strings.Contains(got, word) {
				t.Errorf("%q can be read in %d bytes", word, len(got))
			}
		}
	})
}

// legacyCollector accepts unencrypted uploads like a Node.js collector. It sends each path to began,
// and responds after a receive from proceed.
func legacyCollector(t *testing.T) (address netip.AddrPort, began chan string, proceed chan struct{}) {
	began, proceed = make(chan string), make(chan struct{})
	server := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		select {
		case began <- r.URL.Path:
			<-proceed
			_, _ = io.WriteString(w, "success")
		case <-t.Context().Done():
		}
	}))
	return netip.MustParseAddrPort(server.Listener.Addr().String()), began, proceed
}

// A static table does not mark Node.js collectors, so only plain_from permits unencrypted delivery.
func TestThreatUnencryptedDeliveryStopsWhenPlainFromIsRemoved(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		address, began, proceed := legacyCollector(t)
		respond := sync.OnceFunc(func() { close(proceed) })
		t.Cleanup(respond)
		n, _ := closedNode(t, func(c *config.Config) {
			c.Security.PlainFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
			c.Uploaders[0].MaxConn = 1
			c.Table.Clusters["c"] = fsm.Cluster{Name: "c", Collectors: []fsm.Collector{
				{ID: "theirs", Cluster: "c", Address: address.Addr().String(), Port: int(address.Port()), State: fsm.StateActive},
			}}
		})
		out := n.cfg.Uploaders[0].Spool
		nodetest.MustWrite(t, filepath.Join(out, "a"), "a")
		nodetest.Eventually(t, "the upload of a", func() (bool, string) {
			select {
			case got := <-began:
				return got == "/a", got
			default:
				return false, fmt.Sprintf("%+v", n.Spools())
			}
		})
		nodetest.MustWrite(t, filepath.Join(out, "b"), "b")
		next := n.cfg
		next.Security.PlainFrom = nil
		n.Reload(next)
		respond()
		nodetest.Eventually(t, "b to wait for plain_from, and a to be delivered", func() (bool, string) {
			select {
			case name := <-began:
				t.Fatalf("%s was sent unencrypted after the reload", name)
			default:
			}
			s := n.Spools().Spools[0]
			text := fmt.Sprintf("%+v", s)
			return strings.Contains(text, "add its address to plain_from") && s.Queued+s.InFlight == 1 && s.Targets[0].Delivered == 1, text
		})
	})
}
