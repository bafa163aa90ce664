package work

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// mustInvite returns a new directory, and a worker for the cluster "jobs" that sends its results to the given clusters.
func mustInvite(t *testing.T, send ...string) (*dir, Config) {
	t.Helper()
	d := mustOpenDir(t, t.TempDir(), "token")
	if !config.SupportsProcessed(d.inbox()) {
		t.Skip("the file system has no extended attributes")
	}
	inv := setup.Invitation{Name: "farm", Collect: []string{"jobs"}, Send: send}
	ring := keyring.NewRing(keyring.NewKey(time.Now()))
	inv.Token = ring.Sign(&keyring.Token{
		Scopes:  append(setup.ClusterScopes(inv.Send, inv.Collect), keyring.ScopeWork),
		Made:    time.Now(),
		Expires: time.Now().Add(time.Hour),
	}, ring.IDs()[0])
	return d, Config{Invitation: inv}
}

func TestConfigurationOfAWorkerSurvivesAReload(t *testing.T) {
	d, cfg := mustInvite(t, "done")
	cfg.Proxy = "http://proxy:3128"
	cfg.Each.Tries = 3
	servers := []string{"https://n2:10088", "https://n1:10088"}
	first, err := configure(d, cfg, servers)
	if err != nil {
		t.Fatal(err)
	}
	again, err := first.Again()
	if err != nil {
		t.Fatal(err)
	}
	for _, site := range []config.Config{first, again} {
		if len(site.Collectors) != 1 || len(site.Uploaders) != 1 || len(site.Warnings) > 0 {
			t.Fatalf("the configuration is %+v", site)
		}
		in, out := site.Collectors[0], site.Uploaders[0]
		for property, holds := range map[string]bool{
			"has the token":               string(site.Security.Token) == cfg.Invitation.Token,
			"keeps the order of servers":  slices.Equal(site.Network.Servers, servers),
			"uses the proxy":              string(site.Network.Proxy) == cfg.Proxy,
			"opens no port to others":     site.Network.Tunnel && site.HTTP == "127.0.0.1:0",
			"has a short heartbeat":       site.Network.Heartbeat == 10*time.Second,
			"has a small history":         site.Log.HistoryBytes == 1e6,
			"collects jobs":               in.Cluster == "jobs" && in.Spool == d.inbox(),
			"is a worker":                 in.Worker && in.Acknowledge == config.AcknowledgeProcessed,
			"takes only the jobs it runs": in.MaxUnfinished == config.UnfinishedAuto,
			"knows its runner":            in.IsOfWork && in.Tries == 3,
			"sends results":               out.Spool == d.outbox() && slices.Equal(out.Nexthop.Clusters(), []fsm.ClusterName{"done"}),
			"sends any name at once":      out.Ready == "rename" && out.FinalNames.MatchString("result.part"),
			"has subdirectories":          in.Subdirectories && out.Subdirectories,
		} {
			if !holds {
				t.Errorf("it is false that the node %s: %+v", property, site)
			}
		}
	}
}

func TestWorkerWithoutResultsHasNoOutbox(t *testing.T) {
	d, cfg := mustInvite(t)
	site, err := configure(d, cfg, []string{"https://hub:10088"})
	if err != nil || len(site.Uploaders) > 0 {
		t.Errorf("the outboxes are %+v, %v", site.Uploaders, err)
	}
}

func TestConfigurationOfAWorkerIsValidated(t *testing.T) {
	d, cfg := mustInvite(t)
	_, err := configure(d, cfg, []string{"http://hub:10088"})
	if err == nil || !strings.HasSuffix(err.Error(), "would send the token unencrypted") {
		t.Errorf("the error is %v", err)
	}
}
