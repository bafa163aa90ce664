//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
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
	step(0, `^$`, `1 kept on the server for --remove-after`, "--once", "--exclude", "*.txt", "--move-to", "done")
	step(2, `^$`, `--remove-after applies only`, "--once", "--remove-after", "0")
	step(0, `^moved a.csv to done on the server\n$`, `1 removed from the server`, "--once", "--exclude", "*.txt", "--move-to", "done", "--remove-after", "0")
	s.Put(t, "bad\x1b[2J\nname", "4")
	step(3, `(?m)^\{"name":"b.txt","outcome":"fetched","size":3,"modified":"[^"]+","published_as":"b.txt"\}$`,
		`^bad\\[xu]0*1b\[2J\\nname: .*control character.*\n1 file fetched \(3 B\), 1 kept on the server until delivery, 1 failed in`, "--once", "--json", "--subdirectories", "--move-to", "done", "--remove-after", "0")
}

// One process runs the node and a fetcher, from the first delivery until the fetcher is retired.
func TestNodeReportsItsFetchers(t *testing.T) {
	tier.Full(t) // waits for the node's periodic check
	tier.NoRace(t)
	t.Parallel()
	s, out := remotetest.FakeSFTP(t, t.TempDir()), t.TempDir()
	s.Put(t, "a.json", "{}")
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		run(ctx, fetchFromSFTP(s, out, "--every", "1s", "--delete", "--remove-after", "0"), streams{nil, io.Discard, io.Discard})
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
	wantMetric(t, address, `relay_outbox_fetch_blocked{cause="missing",outbox="acme",source="`+s.SFTP.URL+`"} 1`)

	stop()
	wg.Wait()
	awaitOutput(t, "run `bucket-relay fetch "+s.SFTP.URL+" --out ", "spools", "--addr", address)
	awaitOutput(t, "retired", "fetch", s.SFTP.URL, "--out", out, "--retire")
	awaitOutput(t, "BUCKET-RELAY OK", "status", "--check", "--addr", address)
}

// A mailbox sends fewer bytes than it lists, and then no longer has the files.
func TestDeadLettersOfFetch(t *testing.T) {
	t.Parallel()
	s := remotetest.FakeSFTPWith(t, t.TempDir(), remotetest.SFTPOptions{
		ReadOnce: remotetest.WithdrawAtOpen,
		Entries: func(_ *remotetest.SFTPRequest, entries []fs.FileInfo) []fs.FileInfo {
			for i, st := range entries {
				entries[i] = oversized{st}
			}
			return entries
		},
	})
	out := t.TempDir()
	s.Put(t, "a.csv", "start of a")
	s.Put(t, "b.csv", "start of b")
	step := func(code int, want string, args ...string) string {
		t.Helper()
		var stdout, stderr strings.Builder
		got := run(t.Context(), args, streams{nil, &stdout, &stderr})
		if got != code || !regexp.MustCompile(want).MatchString(stdout.String()+stderr.String()) {
			t.Fatalf("%q: got exit code %d, want %d and %s\n%s%s", args, got, code, want, &stdout, &stderr)
		}
		return stdout.String()
	}
	records := step(3, `(?s)a.csv: kept as a dead letter: .*, 2 dead letters in`, fetchFromSFTP(s, out, "--once", "--json")...)
	ids := map[string]string{}
	for line := range strings.Lines(records) {
		var r fetch.Result
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.Outcome != fetch.Dead {
			t.Fatalf("got %s, %v; want a dead letter", line, err)
		}
		ids[r.Name] = r.ID
	}
	step(0, `^0 files fetched \(0 B\), 2 dead letters in`, fetchFromSFTP(s, out, "--once")...)
	step(0, `a.csv is a dead letter`, "fetch", s.SFTP.URL, "--out", out, "--retire")
	other := remotetest.FakeSFTP(t, t.TempDir())
	step(0, `^0 files fetched`, fetchFromSFTP(other, out, "--once")...)
	step(0, `^retired [^\n]*\n$`, "fetch", other.SFTP.URL, "--out", out, "--retire") // without the dead letters of s

	address, inbox := startOrdersNode(t, fmt.Sprintf("uploaders: [ { name: acme, spool: %s, ready: rename, nexthop: [ { match: '', cluster: orders } ] } ]", out))
	awaitOutput(t, "`bucket-relay fetch` has dead letters", "spools", "--addr", address)
	step(2, `CRITICAL.* dead=2;`, "status", "--check", "--addr", address)
	wantMetric(t, address, `relay_outbox_dead_files{outbox="acme"} 2`)
	step(0, ids["a.csv"]+` +a.csv .*fetch-doubtful`, "dead", "ls", "--addr", address)
	for _, wanted := range []string{"a.csv", ids["a.csv"]} {
		awaitOutput(t, "check "+filepath.Join(out, ".fetch"), "trace", wanted, "--addr", address)
	}

	step(1, `may be incomplete; check it`, "dead", "retry", "--all", "--addr", address)
	step(0, `1 file retried`, "dead", "retry", ids["a.csv"], "--addr", address)
	nodetest.Eventually(t, "the delivery", func() (bool, string) {
		content, err := os.ReadFile(filepath.Join(inbox, "a.csv"))
		return string(content) == "start of a", fmt.Sprint(err)
	})
	step(0, `1 file removed`, "dead", "rm", "--all", "--code", "fetch-doubtful", "--yes", "--addr", address)
	awaitOutput(t, "BUCKET-RELAY OK", "status", "--check", "--addr", address)
	step(0, `^0 files fetched \(0 B\) in`, fetchFromSFTP(s, out, "--once")...)
	if left, err := filepath.Glob(filepath.Join(out, ".fetch", "*", "*.*")); err != nil || len(left) > 0 {
		t.Errorf("%q remain: %v", left, err)
	}
}

// oversized is a directory entry with a wrong size.
type oversized struct{ fs.FileInfo }

func (oversized) Size() int64 { return 100 }

func wantMetric(t *testing.T, address, want string) {
	t.Helper()
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	metrics, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err != nil || !strings.Contains(string(metrics), want) {
		t.Errorf("the metrics lack %s: %v\n%s", want, err, metrics)
	}
}
