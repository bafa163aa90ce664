//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/fetch"
	"github.com/bucket-relay/bucket-relay/spool/remote/remotetest"
)

// fetchFromSFTP returns the arguments that fetch from a test server without a settle time.
func fetchFromSFTP(s *remotetest.Server, out string, more ...string) []string {
	return append([]string{"fetch", s.SFTP.URL, "--out", out, "--identity", s.SFTP.Identity, "--known-hosts", s.SFTP.KnownHosts, "--settle", "0"}, more...)
}

func TestFetchOnce(t *testing.T) {
	t.Parallel()
	s, out := remotetest.FakeSFTP(t, t.TempDir()), t.TempDir()
	step := func(code int, stdout, stderr string, flags ...string) {
		t.Helper()
		var gotOut, gotErr strings.Builder
		got := run(t.Context(), fetchFromSFTP(s, out, flags...), streams{nil, &gotOut, &gotErr})
		if got != code || !regexp.MustCompile(stdout).MatchString(gotOut.String()) || !regexp.MustCompile(stderr).MatchString(gotErr.String()) {
			t.Errorf("%q: got exit code %d, want %d\nstdout: %s\nstderr: %s", flags, got, code, &gotOut, &gotErr)
		}
	}
	s.Put(t, "old.csv", "1")
	step(0, `^skipped old.csv\n$`, `1 skipped`, "--skip-existing")
	s.Put(t, "a.csv", "22")
	s.Put(t, "b.txt", "333")
	step(0, `^would fetch a.csv \(2 B\)\n$`, `^1 file to fetch \(2 B\) in`, "--dry-run", "--match", "*.csv")
	step(0, `^fetched a.csv \(2 B\)\n$`, `^1 file fetched \(2 B\) in`, "--once", "--exclude", "*.txt")
	if err := os.Remove(filepath.Join(out, "a.csv")); err != nil {
		t.Fatal(err)
	}
	step(0, `^moved a.csv to done on the server\n$`, `1 removed from the server`, "--once", "--exclude", "*.txt", "--move-to", "done")
	s.Put(t, "bad\x1b[2J\nname", "4")
	step(exitFilesFailed, `(?m)^\{"name":"b.txt","outcome":"fetched","size":3,"modified":"[^"]+","published_as":"b.txt"\}$`,
		`^bad\\[xu]0*1b\[2J\\nname: .*control character.*\n1 file fetched \(3 B\), 1 kept on the server until delivery, 1 failed in`, "--once", "--json", "--subdirectories", "--move-to", "done")
}

func TestFetchWaitsLongerIfItRemovesFiles(t *testing.T) {
	for _, c := range []struct {
		url    string
		o      fetch.Config
		isSet  bool
		settle time.Duration
	}{
		{"sftp://a@b/", fetch.Config{}, false, fetch.DefaultSettle},
		{"sftp://a@b/", fetch.Config{Delete: true}, false, fetch.DefaultRemovingSettle},
		{"sftp://a@b/", fetch.Config{MoveTo: "done"}, false, fetch.DefaultRemovingSettle},
		{"sftp://a@b/", fetch.Config{Delete: true}, true, 0},
		{"s3://b/", fetch.Config{Delete: true}, false, 0},
	} {
		o, flags := fetchFlags{cfg: c.o, every: "1m"}, newFetch().Flags()
		flags.Lookup("settle").Changed = c.isSet
		if err := o.parse(flags, c.url); err != nil || o.cfg.Settle != c.settle {
			t.Errorf("%+v: got %v, %v", c, o.cfg.Settle, err)
		}
	}
}

func TestFetchSchedule(t *testing.T) {
	saturday := time.Date(2026, 1, 3, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "1d": 24 * time.Hour, "*/5 * * * *": 5 * time.Minute, "0 6-18 * * MON-FRI Europe/Paris": 41 * time.Hour,
	} {
		if next, err := parseFetchSchedule(text); err != nil || next(saturday).Sub(saturday) != want {
			t.Errorf("%s: the next round is not after %s: %v", text, want, err)
		}
	}
}

// One process runs the node and a fetcher, from the first delivery until the fetcher is retired.
func TestNodeReportsItsFetchers(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("waits for the node's periodic check")
	}
	s, out := remotetest.FakeSFTP(t, t.TempDir()), t.TempDir()
	s.Put(t, "a.json", "{}")
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		run(ctx, fetchFromSFTP(s, out, "--every", "1s", "--delete"), streams{nil, io.Discard, io.Discard})
	})
	address, inbox := startOrdersNode(t, fmt.Sprintf("uploaders: [ { name: acme, spool: %s, ready: rename, nexthop: [ { match: '', cluster: orders } ] } ]", out))
	nodetest.Eventually(t, "the removal", func() (bool, string) { return len(s.Files(t)) == 0, fmt.Sprint(s.Files(t)) })
	if _, err := os.Stat(filepath.Join(inbox, "a.json")); err != nil {
		t.Errorf("the remote file was removed before its delivery: %v", err)
	}
	awaitOutput(t, "a.json was fetched into outbox acme from "+s.SFTP.URL+"/a.json", "trace", "a.json", "--addr", address)
	var traced strings.Builder
	run(t.Context(), []string{"trace", "a.json", "--json", "--addr", address}, streams{nil, &traced, io.Discard})
	id := regexp.MustCompile(`"id": *"([^"]+)"`).FindStringSubmatch(traced.String())
	if id == nil {
		t.Fatalf("the trace has no id: %s", &traced)
	}
	awaitOutput(t, "a.json was fetched into outbox acme", "trace", id[1], "--addr", address)
	awaitOutput(t, "fetch ok; "+s.SFTP.URL, "spools", "--addr", address)

	if err := os.Remove(s.Root); err != nil {
		t.Fatal(err)
	}
	awaitOutput(t, "`bucket-relay fetch` of "+s.SFTP.URL+" is blocked: ", "status", "--check", "--addr", address)
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	metrics, err := io.ReadAll(response.Body)
	if want := `relay_outbox_fetch_blocked{cause="missing",outbox="acme",source="` + s.SFTP.URL + `"} 1`; errors.Join(err, response.Body.Close()) != nil || !strings.Contains(string(metrics), want) {
		t.Errorf("the metrics lack %s: %v\n%s", want, err, metrics)
	}

	stop()
	wg.Wait()
	awaitOutput(t, "run `bucket-relay fetch "+s.SFTP.URL+" --out ", "spools", "--addr", address)
	awaitOutput(t, "retired", "fetch", s.SFTP.URL, "--out", out, "--retire")
	awaitOutput(t, "BUCKET-RELAY OK", "status", "--check", "--addr", address)
}
