package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

const (
	otherUser = 4711
	inboxURL  = "http://127.0.0.1:10100"
	// keylessNode is a lone member on loopback.
	keylessNode = worldNode + "collectors: [ { id: secret-id, cluster: %[1]s, spool: in, port: 10100 } ]\n"
)

// newKeyless starts the node "payroll" without a network key.
func newKeyless(t *testing.T, settings string) *resident {
	t.Helper()
	w := &world{Network: simnet.Of(t), t: t}
	r := w.add("payroll", "", fmt.Sprintf(keylessNode, "payroll")+settings)
	nodetest.Eventually(t, "the node is ready", func() (bool, string) { return r.Status().Ready, r.Status().Reason })
	return r
}

// wantAs sends a request such as "GET /" as a user of the node's host, checks the status and returns the body. A path
// selects the admin API. headers has pairs of a name and a value.
func (r *resident) wantAs(uid, status int, request, body string, headers ...string) string {
	t := r.world.t
	t.Helper()
	method, url, _ := strings.Cut(request, " ")
	if strings.HasPrefix(url, "/") {
		url = "http://" + r.Addr() + url
	}
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	r.world.must(err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	req.Host = req.Header.Get("Host")
	from := r.world.Host(r.name).As(uid)
	resp, err := (&http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return from.Plain(ctx, address) },
	}).RoundTrip(req)
	r.world.must(err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	r.world.must(err)
	if resp.StatusCode != status {
		t.Errorf("%s as user %d: status %d, want %d: %s", request, uid, resp.StatusCode, status, text)
	}
	return string(text)
}

// startAs starts a second node on the host of r, as another user.
func (r *resident) startAs(uid int, settings string) (n *Node, dir string) {
	t := r.world.t
	t.Helper()
	dir = t.TempDir()
	for _, spool := range []string{"in", "out"} {
		r.world.must(os.Mkdir(filepath.Join(dir, spool), 0o750))
	}
	file := filepath.Join(dir, "relay.yaml")
	nodetest.MustWrite(t, file, "name: second\ndata_dir: data\nhttp: 127.0.0.1:10188\n"+settings)
	env := Environment{Machine: r.world.Host(r.name).As(uid), Poller: simnet.Poll}
	n, err := env.Open(t.Context(), mustLoadFile(t, file), "test", slog.New(slog.NewTextHandler(t.Output(), nil)).With("at", "second"))
	r.world.must(err)
	t.Cleanup(func() { r.world.must(n.Close()) })
	return n, dir
}

func TestThreatNodeServesOnlyItsOwnUser(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *resident{
		"without a network key": func(t *testing.T) *resident { return newKeyless(t, "") },
		"site":                  func(t *testing.T) *resident { return newWorld(t, "hub").addSite("shop") },
	} {
		simnet.Run(t, name, func(t *testing.T) {
			r := start(t)
			pathValue := regexp.MustCompile(`\{\w+\}`)
			for _, uid := range []int{otherUser, simnet.UnknownUser} {
				for _, route := range admin.Routes() {
					isLegacy := !strings.Contains(route.Pattern(), "/v1/") // they have responses of their own
					if route.Right == httpapi.RightNone || isLegacy {
						continue
					}
					text := r.wantAs(uid, http.StatusForbidden, pathValue.ReplaceAllString(route.Pattern(), "x"), "")
					if !strings.Contains(text, "; run the command ") {
						t.Errorf("%s names no remedy: %s", route.Pattern(), text)
					}
				}
				for _, path := range []string{"/", "/clusters", "/metrics?node=hub", "/readyz?node=hub"} {
					r.wantAs(uid, http.StatusForbidden, "GET "+path, "")
				}
				for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
					r.wantAs(uid, http.StatusOK, "GET "+path, "")
				}
				r.wantAs(uid, http.StatusOK, "GET /v1/status", "", "Authorization", r.localToken())
				r.wantAs(uid, http.StatusOK, "POST /v1/reload", "", "Authorization", r.localToken())
			}
			r.wantAs(os.Geteuid(), http.StatusOK, "GET /v1/history", "")
			r.wantAs(0, http.StatusOK, "GET /v1/history", "")

			r.editSettings("data_dir", "plain_from: [127.0.0.1]\ndata_dir")
			r.wantAs(0, http.StatusOK, "POST /v1/reload", "", "Authorization", r.localToken())
			r.wantAs(otherUser, http.StatusOK, "GET /v1/history", "")
			r.wantAs(otherUser, http.StatusOK, "GET /clusters", "")
			r.wantAs(otherUser, http.StatusForbidden, "POST /v1/reload", "")
		})
	}
}

func TestMetricCountsRejectedUsers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newKeyless(t, "")
		r.wantAs(otherUser, http.StatusOK, "GET /readyz", "")
		for range 2 {
			r.wantAs(otherUser, http.StatusForbidden, "GET /v1/history", "")
		}
		conn, err := r.world.Host(r.name).As(otherUser).Plain(t.Context(), r.cfg.Raft)
		r.world.must(err)
		defer func() { _ = conn.Close() }()
		time.Sleep(time.Minute)
		if text := r.wantAs(otherUser, http.StatusOK, "GET /metrics", ""); !strings.Contains(text, "\nrelay_local_rejections_total 3\n") {
			t.Errorf("the metrics are %s", text)
		}
		if n := r.logged.Count("local user rejected"); n != 1 {
			t.Errorf("the user is logged %d times", n)
		}
	})
}

func TestMemberTellsALocalUserWhoCreatesAToken(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub := newWorld(t, "hub").members[0]
		for host, want := range map[string]string{
			"127.0.0.1": "token new`, which must also run (with sudo|as the user )",
			"hub":       "ask an administrator of the network to create one",
		} {
			text := hub.wantAs(otherUser, http.StatusUnauthorized, "GET http://"+host+":10088/v1/status", "")
			if !regexp.MustCompile(want).MatchString(text) {
				t.Errorf("the response at %s is %s", host, text)
			}
		}
	})
}

func TestInsecureNodeServesEveryUser(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newKeyless(t, "insecure: true\n")
		r.wantAs(simnet.UnknownUser, http.StatusOK, "POST /v1/reload", "")
		if text := r.wantAs(otherUser, http.StatusCreated, "PUT "+inboxURL+"/a", "a", "Host", "relay.example"); !strings.Contains(text, "secret-id") {
			t.Errorf("the receipt is %s", text)
		}
	})
}

func TestAnotherUserOpensThePageWithALoginLink(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newKeyless(t, "")
		var link httpapi.LoginLink
		r.world.must(json.Unmarshal([]byte(r.wantAs(0, http.StatusOK, "POST /v1/login-links", "", "Authorization", r.localToken())), &link))
		from := r.world.Host(r.name).As(otherUser)
		browser := &http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return from.Plain(ctx, address) },
		}}
		resp, text := fetch(t, browser, http.MethodPost, "http://"+r.Addr()+"/page/session", "", `{"code":"`+link.Code+`"}`)
		var login struct{ Session string }
		r.world.must(json.Unmarshal([]byte(text), &login))
		cookie := resp.Cookies()[0]
		if cookie.Secure || strings.HasPrefix(cookie.Name, "__") {
			t.Errorf("a browser may ignore the cookie %v without HTTPS", cookie)
		}
		r.wantAs(otherUser, http.StatusOK, "GET /", "", "Cookie", cookie.Name+"="+cookie.Value)
		r.wantAs(otherUser, http.StatusForbidden, "GET /v1/history", "", "Cookie", cookie.Name+"="+cookie.Value)
		r.wantAs(otherUser, http.StatusOK, "GET /v1/history", "", "Authorization", httpapi.SessionScheme+login.Session)
	})
}

func TestThreatAnotherUserGetsNoFile(t *testing.T) {
	t.Parallel()
	const inbox = "collectors: [ { cluster: payroll, spool: in, port: 10200 } ]\n"
	for name, network := range map[string]string{
		"as a client": "network: { servers: [ 'http://127.0.0.1:10088' ] }\n",
		"as a member": "raft: 127.0.0.1:10189\ngossip: 127.0.0.1:10190\nnetwork: { join: [ '127.0.0.1:10090' ] }\n",
	} {
		for uid, wanted := range map[int]int{otherUser: 1, os.Geteuid(): 2} {
			simnet.Run(t, fmt.Sprint(name, " ", uid), func(t *testing.T) {
				r := newKeyless(t, "")
				r.startAs(uid, network+inbox)
				time.Sleep(30 * time.Second)
				table, _ := r.network.Table()
				if got := table.Clusters["payroll"].Collectors; len(got) != wanted {
					t.Errorf("the inboxes are %+v, want %d", got, wanted)
				}
			})
		}
	}
}

func TestThreatRaftAndGossipCloseTheConnectionsOfAnotherUser(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newKeyless(t, "")
		isClosed := func(from *dial.Machine, address string) bool {
			conn, err := from.Plain(t.Context(), address)
			r.world.must(err)
			defer func() { _ = conn.Close() }()
			r.world.must(conn.SetReadDeadline(time.Now().Add(time.Millisecond)))
			_, err = conn.Read(make([]byte, 1))
			return !os.IsTimeout(err)
		}
		for _, address := range []string{r.cfg.Raft, r.cfg.Gossip} {
			for uid, want := range map[int]bool{otherUser: true, simnet.UnknownUser: true, os.Geteuid(): false} {
				if got := isClosed(r.world.Host(r.name).As(uid), address); got != want {
					t.Errorf("%s closes the connection of user %d: %v", address, uid, got)
				}
			}
		}
	})
}

func TestThreatMemberSendsNothingToThePortOfAnotherUser(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := &world{Network: simnet.Of(t), t: t}
		ln, err := w.Host("payroll").As(otherUser).Stack().Listen(t.Context(), "127.0.0.1:10190", dial.NoKeepAlive)
		w.must(err)
		defer func() { _ = ln.Close() }()
		w.add("payroll", "", fmt.Sprintf(keylessNode, "payroll")+"network: { join: [ '127.0.0.1:10190' ] }\n")
		conn, err := ln.Accept()
		w.must(err)
		defer func() { _ = conn.Close() }()
		if sent, _ := io.ReadAll(conn); len(sent) > 0 {
			t.Errorf("the member has sent %q", sent)
		}
	})
}

func TestThreatUploaderSendsNothingToThePortOfAnotherUser(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		address string
		uid     int
		cause   string
	}{
		{"127.0.0.1", otherUser, "the user with the id 4711"},
		{"127.0.1.1", otherUser, "the user with the id 4711"},
		{"127.0.0.1", simnet.UnknownUser, "does not tell which user"},
	} {
		simnet.Run(t, fmt.Sprint(tc.address, " ", tc.uid), func(t *testing.T) {
			w := &world{Network: simnet.Of(t), t: t}
			ln, err := w.Host("payroll").As(tc.uid).Stack().Listen(t.Context(), tc.address+":10100", dial.NoKeepAlive)
			w.must(err)
			var received nodetest.Log
			legacy := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_ = r.Write(&received)
				_, _ = io.WriteString(w, "success")
			})}
			go func() { _ = legacy.Serve(ln) }()
			defer func() { _ = legacy.Close() }()
			table := filepath.Join(t.TempDir(), "static.yaml")
			nodetest.MustWrite(t, table, strings.Replace(staticTable, "inbox.example", tc.address, 1))
			r := w.add("payroll", "", fmt.Sprintf("name: payroll\ndata_dir: data\nnetwork: { static: %q }\n", table)+
				"uploaders: [ { spool: out, nexthop: '\"payroll\"' } ]\n")
			mustDrop(t, r.dir, "wages", "private")
			r.awaitStatus(tc.cause, "`plain_from: [127.0.0.1]`")
			time.Sleep(time.Minute)
			if s := r.Spools().Spools[0]; received.Has("HTTP") || s.Status != httpapi.StatusStuck {
				t.Fatalf("the listener has a request: %v; the outbox is %s", received.Has("HTTP"), s.Status)
			}

			r.editSettings("data_dir", "plain_from: [127.0.0.1]\ndata_dir")
			r.wantAs(0, http.StatusOK, "POST /v1/reload", "")
			r.awaitEmptyOutbox()
			if !received.Has("private") {
				t.Error("plain_from has not admitted the listener")
			}
		})
	}
}

func TestThreatClientAsksNoServerOfAnotherUser(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := &world{Network: simnet.Of(t), t: t}
		ln, err := w.Host("payroll").As(otherUser).Stack().Listen(t.Context(), "127.0.0.1:10188", dial.NoKeepAlive)
		w.must(err)
		defer func() { _ = ln.Close() }()
		r := w.add("payroll", "", "name: payroll\ndata_dir: data\nnetwork: { servers: [ 'http://127.0.0.1:10188' ] }\n"+
			"uploaders: [ { spool: out, nexthop: '\"payroll\"' } ]\n")
		conn, err := ln.Accept()
		w.must(err)
		defer func() { _ = conn.Close() }()
		if sent, _ := io.ReadAll(conn); len(sent) > 0 {
			t.Errorf("the client has sent %q", sent)
		}
		r.awaitStatus("the user with the id 4711", "plain_from")
	})
}

func TestThreatKeylessInboxRevealsNothingToAnotherUser(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newKeyless(t, "")
		const key = "Idempotency-Key"
		r.wantAs(os.Geteuid(), http.StatusCreated, "PUT "+inboxURL+"/a.csv", "private", key, `"guessable"`)
		r.wantAs(os.Geteuid(), http.StatusOK, "HEAD "+inboxURL+"/a.csv", "", key, `"guessable"`)
		for _, uid := range []int{otherUser, simnet.UnknownUser} {
			r.wantAs(uid, http.StatusNotFound, "HEAD "+inboxURL+"/a.csv", "", key, `"guessable"`)
			const part = "--b\r\nContent-Location: /%s\r\n\r\nx\r\n"
			for _, text := range []string{
				r.wantAs(uid, http.StatusOK, "GET "+inboxURL+"/", ""),
				r.wantAs(uid, http.StatusCreated, "PUT "+inboxURL+"/a.csv", "other", key, `"guessable"`),
				r.wantAs(uid, http.StatusConflict, "PUT "+inboxURL+"/b", "b", "Relay-Cluster", "guess"),
				r.wantAs(uid, http.StatusOK, "POST "+inboxURL+"/", fmt.Sprintf(part+part+"--b--\r\n", "a.csv", "d/e"), "Content-Type", "multipart/mixed; boundary=b"),
			} {
				for _, private := range []string{"secret-id", "payroll", "a~", r.Status().NodeID} {
					if strings.Contains(text, private) {
						t.Errorf("user %d learns %q from %s", uid, private, text)
					}
				}
			}
		}
		if files, _ := filepath.Glob(filepath.Join(r.dir, "in", "a*.csv")); len(files) != 5 {
			t.Errorf("the inbox has %v", files)
		}
	})
}

// staticTable lists the inbox of the node "payroll" under a name.
const staticTable = "clusters: { payroll: { collectors: [ { id: secret-id, address: inbox.example, port: 10100 } ] } }\n"

func TestKeylessInboxOfAStaticNetwork(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := &world{Network: simnet.Of(t), t: t}
		w.SetName("inbox.example", w.Host("payroll").Addrs()[0])
		table := filepath.Join(t.TempDir(), "static.yaml")
		nodetest.MustWrite(t, table, staticTable)
		network := fmt.Sprintf("network: { static: %q }\n", table)
		r := w.add("payroll", "", "name: payroll\ndata_dir: data\n"+network+
			"collectors: [ { id: secret-id, cluster: payroll, spool: in, address: 127.0.0.1, acknowledge: processed } ]\n")
		for host, status := range map[string]int{
			"rebound.example:10100": http.StatusForbidden, "192.0.2.77:10100": http.StatusForbidden,
			"inbox.example:10100": http.StatusCreated, "localhost:10100": http.StatusCreated, "127.0.0.1:10100": http.StatusCreated,
		} {
			r.wantAs(os.Geteuid(), status, "PUT "+inboxURL+"/a", "a", "Host", host)
		}

		// The Node.js uploader would lose a rejected file.
		conn, err := w.Host("payroll").As(otherUser).Plain(t.Context(), "127.0.0.1:10100")
		w.must(err)
		defer func() { _ = conn.Close() }()
		_, err = io.WriteString(conn, "PUT /payroll.js HTTP/1.1\r\nHost: alias:10100\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n2\r\njs\r\n0\r\n\r\n")
		w.must(err)
		r.await("js")

		// The node of another user still delivers, and learns when its files are processed.
		sender, dir := r.startAs(otherUser, network+"uploaders: [ { spool: out, nexthop: '\"payroll\"' } ]\n")
		for i := range 20 {
			mustDrop(t, dir, fmt.Sprint("payroll.", i), fmt.Sprint(i))
		}
		for i := range 20 {
			r.await(fmt.Sprint(i))
		}
		nodetest.Eventually(t, "the sender has released its files", func() (bool, string) {
			s := sender.Spools().Spools[0]
			return s.Queued+s.InFlight+s.Dead == 0 && s.Retained.Files == 0, fmt.Sprintf("%+v", s)
		})
	})
}
