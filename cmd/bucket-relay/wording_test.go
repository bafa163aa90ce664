package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestStatusCallsAClientNodeASite(t *testing.T) {
	f := mustServe(t, "GET /v1/status", httpapi.Status{Name: "shop-1", Ready: true, Role: httpapi.RoleClient, Index: 8, UptimeS: 3600})
	if got := f.runAt(t, "status").out; !strings.Contains(got, "role     site\nup for   1h\n") {
		t.Errorf("got\n%s", got)
	}
	if got := f.runAt(t, "status", "--json").out; !strings.Contains(got, `"role": "client"`) || !strings.Contains(got, `"index": 8`) {
		t.Errorf("got\n%s", got)
	}
}

func TestNameOfASitesOwnClusterIsNotRepeated(t *testing.T) {
	for name, want := range map[string]string{
		"shop-1 on shop-1": "shop-1", "shop-1 on shop-1 (k)": "shop-1 (k)", "shop-1 on shop-10": "shop-1 on shop-10", "": "shop-1@k",
	} {
		f := mustServe(t, "GET /v1/queues", httpapi.QueueList{Queues: []httpapi.Queue{{Queue: "shop-1@k", CollectorName: name}}})
		if got := f.runAt(t, "queue", "ls").out; !strings.Contains(got, "\n"+want+"  ") {
			t.Errorf("want %q, got\n%s", want, got)
		}
		if got := f.runAt(t, "queue", "ls", "--json").out; !strings.Contains(got, name) {
			t.Errorf("want %q, got\n%s", name, got)
		}
	}
}

func TestSuggestedCommandIsComplete(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs sudo and a POSIX shell")
	}
	t.Setenv(cli.AddrVar, "")
	t.Setenv("BUCKET_RELAY_DATA_DIR", "/no/data dir")
	f := newFakeNode(t, map[string][]string{"POST /v1/sites/revoke": {`{"sites":[{"name":"shop-1","tokens":["a1"]}]}`}})
	invite := "bucket-relay invite shop-1 --replace --addr " + f.url
	for startedBySudo, want := range map[string]string{
		"":          "'" + invite + "'",
		"/bin/bash": "'" + invite + "'",
		filepath.Base(os.Args[0]) + " sites revoke shop-1": "`sudo BUCKET_RELAY_DATA_DIR='/no/data dir' " + invite + "`",
	} {
		t.Setenv("SUDO_COMMAND", startedBySudo)
		if got := f.runAt(t, "sites", "revoke", "shop-1"); !strings.HasSuffix(got.out, "run "+want+"\n") {
			t.Errorf("want %s, got %+v", want, got)
		}
	}
}

func TestCheckRepeatsSudoInItsRemedies(t *testing.T) {
	file := filepath.Join(t.TempDir(), "relay.yaml")
	nodetest.MustWrite(t, file, "data_dir: data\ncollectors: [ { cluster: c, spool: missing } ]\n")
	t.Setenv("SUDO_COMMAND", filepath.Base(os.Args[0]))
	runLocal(t, "check", "--config", file).checkStderr(t, "create it with: sudo mkdir -p ")
}
