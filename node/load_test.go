package node

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config/preflight"
)

// Problems asks the kernel about ports, so the test runs in real time.
func TestPreflightProblemsIncludeUnavailableAddresses(t *testing.T) {
	t.Parallel()
	cfg := relayConfig(t, t.TempDir(), `'"c"'`)
	if ps := (preflight.Check{Config: cfg}).Problems(t.Context()); len(ps) > 0 {
		t.Fatalf("want no problems, got %v", ps)
	}
	if left, err := os.ReadDir(filepath.Dir(cfg.File)); err != nil || len(left) != 4 {
		t.Errorf("Problems created files: %v, %v", left, err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	taken := cfg
	taken.HTTP = ln.Addr().String()
	if ps := (preflight.Check{Config: taken}).Problems(t.Context()); len(ps) != 1 || !strings.Contains(ps[0].Message, "http: port") || !strings.Contains(ps[0].Message, "in use") {
		t.Errorf("port in use: %v", ps)
	} else if !strings.Contains(ps[0].Remedy, "--http") {
		t.Errorf("the remedy lacks the flag: %s", ps[0].Remedy)
	}
	taken.HTTP = "192.0.2.77:10088" // reserved for documentation (RFC 5737)
	if ps := (preflight.Check{Config: taken}).Problems(t.Context()); len(ps) != 1 || !strings.Contains(ps[0].Message, "192.0.2.77 is not an address of this machine") {
		t.Errorf("an address of another machine: %v", ps)
	}
	n := mustOpen(t, cfg) // the node now uses both ports
	cfg.HTTP = n.Addr()
	if ps := (preflight.Check{Config: cfg}).Problems(t.Context()); len(ps) > 0 {
		t.Errorf("the ports of the node itself: %v", ps)
	}
}
