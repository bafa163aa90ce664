package node

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// The inbox is reconfigured, removed and added again, in a static network and on a member.
func TestReloadChangesInboxes(t *testing.T) {
	t.Parallel()
	for _, network := range []string{"static", "member"} {
		t.Run(network, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
				if network == "member" {
					nodetest.MustWrite(t, filepath.Join(dir, "member.yaml"), fmt.Sprintf("name: n1\ndata_dir: %[1]s/data\nhttp: 127.0.0.1:0\nraft: 127.0.0.1:0\ngossip: 127.0.0.1:0\n"+
						"uploaders: [ { spool: %[1]s/out, name: out, nexthop: '\"c\"' } ]\ncollectors: [ { cluster: c, spool: %[1]s/in } ]\n", dir))
					cfg = mustLoadFile(t, filepath.Join(dir, "member.yaml"))
				}
				n := mustOpen(t, cfg)
				sends := func(name, inbox string) {
					t.Helper()
					nodetest.MustWrite(t, filepath.Join(dir, "out", name), name)
					awaitFile(t, n, filepath.Join(dir, inbox, name), name)
				}
				sends("a", "in")
				next := cfg
				next.Collectors = slices.Clone(cfg.Collectors)
				next.Collectors[0].FileMode = 0o600
				if done, err := n.apply(next); err != nil || len(done.Restart) > 0 || len(done.Changed) != 1 || !strings.HasSuffix(done.Changed[0], "in: file_mode") {
					t.Fatalf("other settings: %+v, %v", done, err)
				}
				sends("b", "in")
				if info, err := os.Stat(filepath.Join(dir, "in", "b")); err != nil || info.Mode().Perm() != 0o600 {
					t.Errorf("%v, %v", info, err)
				}
				next.Collectors = nil
				if done, err := n.apply(next); err != nil || len(done.Restart) > 0 || len(done.Changed) != map[string]int{"static": 1, "member": 2}[network] || len(n.inboxes.Listening()) > 0 {
					t.Fatalf("none: %+v, %v", done, err)
				}
				nodetest.MustWrite(t, filepath.Join(dir, "out", "c"), "c")
				if done, err := n.apply(cfg); err != nil || len(done.Restart) > 0 || len(done.Changed) != 1 {
					t.Fatalf("again: %+v, %v", done, err)
				}
				awaitFile(t, n, filepath.Join(dir, "in", "c"), "c")
			})
		})
	}
}

// Outboxes are reconfigured, added and removed while files are delivered.
func TestReloadChangesOutboxes(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '^stays', cluster: nobody }, { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		out, other := filepath.Join(dir, "out"), filepath.Join(dir, "other")
		reload := func(change func(*config.Config)) httpapi.Reloaded {
			t.Helper()
			next := cfg
			next.Uploaders = slices.Clone(cfg.Uploaders)
			change(&next)
			done, err := n.apply(next)
			if err != nil {
				t.Fatal(err)
			}
			return done
		}
		with := func(spool string, maxConn int) config.Uploader {
			u := cfg.Uploaders[0]
			u.Spool, u.Name, u.MaxConn = spool, filepath.Base(spool), maxConn
			return u
		}

		done := reload(func(c *config.Config) { c.Uploaders = []config.Uploader{with(out, 3)} })
		if len(done.Restart) > 0 || len(done.Changed) != 1 || !strings.HasSuffix(done.Changed[0], "out: max_conn") {
			t.Errorf("other settings: %+v", done)
		}
		nodetest.MustWrite(t, filepath.Join(out, "a"), "1")
		awaitFile(t, n, filepath.Join(dir, "in", "a"), "1")

		two := func(c *config.Config) { c.Uploaders = []config.Uploader{with(out, 3), with(other, 3)} }
		if done := reload(two); len(done.Changed) != 1 || len(done.Restart) > 0 || len(done.Failed) != 1 || len(n.Status().NeedsRestart) > 0 {
			t.Errorf("missing outbox: %+v", done)
		}
		if st := n.Status(); st.Status != httpapi.StatusStuck || !strings.HasPrefix(st.Why, "outbox other: ") {
			t.Errorf("missing outbox: %s: %s", st.Status, st.Why)
		}
		if err := os.Mkdir(other, 0o750); err != nil {
			t.Fatal(err)
		}
		if done := reload(two); len(done.Changed) > 0 || len(done.Restart) > 0 || len(done.Failed) > 0 || n.Status().Status == httpapi.StatusStuck {
			t.Errorf("new outbox: %+v", done)
		}
		nodetest.MustWrite(t, filepath.Join(other, "b"), "2")
		awaitFile(t, n, filepath.Join(dir, "in", "b"), "2")

		nodetest.MustWrite(t, filepath.Join(out, "stays"), "3")
		nodetest.Eventually(t, "the file waits", func() (bool, string) {
			s := n.Spools().Spools[0]
			return s.Queued == 1 && s.InFlight == 0 && len(s.Waiting) == 1 && s.Waiting[0].Sample == "stays", fmt.Sprintf("%+v", s)
		})
		done = reload(func(c *config.Config) { c.Uploaders = []config.Uploader{with(other, 3)} })
		if len(done.Changed) != 2 || !strings.HasSuffix(done.Changed[0], "out was removed") || !strings.HasSuffix(done.Changed[1], "again: 1") {
			t.Errorf("removed outbox: %+v", done)
		}
		if _, err := os.Stat(filepath.Join(out, "stays")); err != nil || !n.Spools().Spools[1].Closed {
			t.Errorf("file in the removed outbox: %v; spools %+v", err, n.Spools().Spools)
		}
	})
}

func TestReloadSwapsAnOutboxAndAnInbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		other := cfg
		other.Uploaders, other.Collectors = slices.Clone(cfg.Uploaders), slices.Clone(cfg.Collectors)
		other.Uploaders[0].Spool, other.Collectors[0].Spool = cfg.Collectors[0].Spool, cfg.Uploaders[0].Spool
		for i, next := range []config.Config{other, cfg, other} {
			if done, err := n.apply(next); err != nil || len(done.Failed) > 0 || len(done.Restart) > 0 {
				t.Fatalf("%+v, %v", done, err)
			}
			name := fmt.Sprint(i)
			nodetest.MustWrite(t, filepath.Join(next.Uploaders[0].Spool, name), name)
			awaitFile(t, n, filepath.Join(next.Collectors[0].Spool, name), name)
			if err := os.Remove(filepath.Join(next.Collectors[0].Spool, name)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A spool that cannot be opened needs no restart and does not stop the others.
func TestReloadReportsSpoolsThatCannotBeOpened(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		next := cfg
		next.Uploaders, next.Collectors = slices.Clone(cfg.Uploaders), slices.Clone(cfg.Collectors)
		next.Uploaders[0].Archive = filepath.Join(dir, "sent")
		next.Collectors = append(next.Collectors, next.Collectors[0])
		next.Collectors[1].ID, next.Collectors[1].Spool = "c2", filepath.Join(dir, "in2")
		done, err := n.apply(next)
		if err != nil || len(done.Restart) > 0 || len(done.Failed) != 2 || !strings.Contains(done.Failed[0], "in2") || !strings.Contains(done.Failed[1], "sent") {
			t.Fatalf("%+v, %v", done, err)
		}
		for _, missing := range []string{"sent", "in2"} {
			if err := os.Mkdir(filepath.Join(dir, missing), 0o750); err != nil {
				t.Fatal(err)
			}
		}
		next.Collectors[1].Port = 0
		if done, err := n.apply(next); err != nil || len(done.Restart) > 0 || len(done.Failed) > 0 {
			t.Fatalf("%+v, %v", done, err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "out", "a"), "1")
		awaitFile(t, n, filepath.Join(dir, "sent", "a"), "1")
	})
}

// An inbox rejects a file that would use the free space that it keeps in reserve. The remedy names
// the setting `reserve`.
func TestInboxRejectsFilesThatNeedItsReserve(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		room := diskguard.SpaceAt(dir)
		if room.SizeBytes == 0 {
			t.Skip("free space is unknown on this system")
		}
		next := cfg
		next.Collectors = slices.Clone(cfg.Collectors)
		next.Collectors[0].ReserveBytes = room.SizeBytes
		n := mustOpen(t, next)
		nodetest.MustWrite(t, filepath.Join(dir, "out", "a"), "1")
		nodetest.Eventually(t, "the inbox is reported as full", func() (bool, string) {
			s := n.Spools().Spools
			return s[1].Status == httpapi.StatusStuck && s[1].Disk.ReserveBytes == room.SizeBytes && strings.Contains(s[1].Reason, "held in reserve") &&
				strings.Contains(s[1].Remedy, "`reserve`") && s[0].Targets[0].State == httpapi.TargetBackoff, fmt.Sprintf("%+v", s)
		})
		if done, err := n.apply(cfg); err != nil || len(done.Changed) != 1 || !strings.HasSuffix(done.Changed[0], "in: reserve") {
			t.Fatalf("%+v, %v", done, err)
		}
		awaitFile(t, n, filepath.Join(dir, "in", "a"), "1")
	})
}

func TestFailedReloadIsReportedUntilOneSucceeds(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		before := n.Status()
		if before.Loaded.IsZero() || before.Status != httpapi.StatusOK {
			t.Errorf("after the start: %+v", before)
		}
		n.NotReloaded(config.Problems{{File: "relay.yaml", Line: 3, Message: "no such thing", Remedy: "remove it"}, {Message: "a"}, {Message: "b"}})
		st := n.Status()
		if st.Status != httpapi.StatusStuck || !strings.Contains(st.Why, "relay.yaml:3:1: no such thing; remove it (and 2 more errors)") || st.Remedy == "" {
			t.Errorf("status %s: %q; %q", st.Status, st.Why, st.Remedy)
		}
		if !st.Ready || n.reporter.Blocked() != "" || st.Loaded != before.Loaded {
			t.Errorf("with the previous configuration: ready %t, blocked %q, loaded %v", st.Ready, n.reporter.Blocked(), st.Loaded)
		}
		n.NotReloaded(errors.New("gone"))
		if why := n.Status().NotReloaded; why != "gone" {
			t.Errorf("not reloaded: %q", why)
		}
		time.Sleep(time.Second)
		n.Reload(cfg)
		if st := n.Status(); st.Status != httpapi.StatusOK || st.NotReloaded != "" || st.Loaded.Sub(before.Loaded) != time.Second {
			t.Errorf("after a reload: %+v", st)
		}
	})
}

// clientAs returns a client of the hub that presents an identity's certificate, and a token unless it is empty.
func (h *rightsHub) clientAs(i *keyring.Identity, token string) *httpapi.Client {
	h.t.Helper()
	c, err := httpapi.NewPeerClient(httpapi.Access{
		From:  simnet.Machine(h.t),
		Token: func(string) string { return token },
		Secure: func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
			return i.Dial(ctx, address, keyring.NameOf(""), false, func(ctx context.Context) (net.Conn, error) { return dial(ctx, address) })
		},
	}, h.Addr())
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(c.Close)
	return c
}

func TestThreatOldNetworkKeyEarnsNothingOfTheNewOne(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h, ctx := mustOpenRightsHub(t), t.Context()
		old, next := keyring.NewKey(time.Unix(1, 0)), keyring.NewKey(time.Unix(2, 0))
		h.withKeys(old, next)
		nodetest.Eventually(t, "both network keys in gossip", func() (bool, string) {
			all, err := h.network.Members()
			return err == nil && len(all.Members[0].Keys) == 2, fmt.Sprint(all, err)
		})
		stolen := keyring.NewRing(old)
		forged := stolen.Sign(&keyring.Token{Scopes: []string{keyring.ScopeAdmin}, Expires: time.Now().Add(time.Hour)}, old.ID())
		holder, _, err := keyring.FromToken(forged)
		if err != nil {
			t.Fatal(err)
		}
		var got access.Certified
		if err := h.clientAs(holder, forged).Certify(ctx, httpapi.CertificateRequest{Key: keyring.NewClientKey().Public(), NewKey: true}, &got); err != nil {
			t.Fatal(err)
		}
		if cert, err := x509.ParseCertificate(got.Certificate[0]); err != nil || !strings.HasSuffix(cert.Issuer.CommonName, old.String()) || got.Token != "" {
			t.Errorf("a forged token has earned a token, or a certificate of the new network key: %v", err)
		}
		statusAfterwards := map[string]int{} // by token
		for c, want := range map[*httpapi.Client]int{
			h.clientAs(holder, forged):                                 http.StatusUnauthorized,
			h.clientAs(keyring.NewMember(stolen, keyring.Hosts{}), ""): http.StatusUnauthorized,
			h.clientAs(h.access.Guard().Identity, ""):                  http.StatusOK,
		} {
			made, err := c.NewToken(ctx, httpapi.TokenRequest{Scopes: []string{keyring.ScopeAdmin}, Valid: "1h"})
			if err != nil {
				t.Fatal(err)
			}
			statusAfterwards[made.Text] = want
			if _, err := c.CarrySites(ctx, httpapi.KeyCarry{Before: time.Now()}); errors.Is(err, httpapi.ErrForbidden) == (want == http.StatusOK) {
				t.Errorf("a request for approvals: %v", err)
			}
		}

		if err := datadir.WriteSecret(filepath.Join(h.dir, "secret"), next.Secret()); err != nil {
			t.Fatal(err)
		}
		for _, avoid := range []bool{true, false} {
			done, err := h.reloadWith(ctx, httpapi.ReloadRequest{AvoidLockout: avoid, AllowLockout: true})
			if err != nil || done.Cancelled != avoid || done.Lockout == nil || len(done.Lockout.Tokens) != 2 {
				t.Fatalf("a reload with AvoidLockout %v: %+v, %v", avoid, done, err)
			}
		}
		for token, want := range statusAfterwards {
			if got := h.statusWith(token, "sales"); got != want {
				t.Errorf("a token gets status %d, want %d", got, want)
			}
		}
	})
}
