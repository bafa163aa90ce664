package systemtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func (n *node) saveBackup() (archive string) {
	n.w.t.Helper()
	archive = filepath.Join(n.w.dir, n.name+".tar.gz")
	out, _ := n.mustChange("backup", "save", archive, "--config", n.writeConfig())
	if info, err := os.Stat(archive); err != nil || info.Mode().Perm() != 0o600 || !strings.Contains(out, "secret") {
		n.w.t.Fatalf("the archive is not treated as a secret: %v, %v\n%s", info, err, out)
	}
	return archive
}

func wantRestore(t *testing.T, want string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), relayBinary(t), append([]string{"backup", "restore"}, args...)...).CombinedOutput()
	if !strings.Contains(string(out), want) {
		t.Fatalf("backup restore %q: %v, want %q\n%s", args, err, want, out)
	}
}

// One site is in the backup, and the other gets a new device afterwards. Neither is restarted.
func TestSitesContinueWithARestoredBackup(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	orders, prices, key := w.netInbox("", "orders", acknowledgeProcessed), w.outbox("prices", "prices"), w.networkKey("key")
	hub := w.member("hub", orders, prices)
	withKey(key, hub)
	hub.startReady()
	out := w.outbox("orders", "orders")
	van := w.site("van", hub.invitedToken("van", "--send", "orders"), []*node{hub}, out)
	old := w.site("old", hub.invitedToken("shop", "--collect", "prices"), []*node{hub}, w.netInbox("", "prices"))
	startAll(van, old)
	hub.awaitOutput([]string{"collectors"}, "shop")
	archive := hub.saveBackup()
	wantRestore(t, "may still be running", archive)

	old.kill()
	in := w.netInbox("", "prices")
	w.site("new", hub.invitedToken("shop", "--replace"), []*node{hub}, in).startReady()
	prices.put("before")
	in.awaitFile("before")
	out.put("unprocessed")
	orders.awaitFile("unprocessed")

	hub.kill()
	for _, path := range []string{hub.dataDir(), hub.writeConfig(), key, orders.dir, prices.dir} {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
	wantRestore(t, "is restored", archive)
	hub.startReady()
	prices.put("after")
	out.put("new")
	orders.awaitFile("new")
	orders.awaitFile("unprocessed")
	hub.awaitOutput([]string{"sites", "adopt"}, "revoke its former device")
	hub.mustChange("sites", "adopt", "--yes")
	in.awaitFile("after")
}

func TestBackupOfSeveralMembersNeedsAChoice(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub, second := w.member("hub"), w.member("second")
	joinVia(hub, second)
	startAll(hub, second)
	hub.awaitOutput([]string{"snapshot", "save", filepath.Join(w.dir, "snap")}, "2 nodes")
	network, first, other := hub.networkID(), hub.saveBackup(), second.saveBackup()
	hub.kill()
	hub.wipe()
	wantRestore(t, "had other members (second)", first)
	wantRestore(t, "second may still be running", first, "--alone")
	second.kill()
	second.wipe()
	wantRestore(t, "Restore each other member with --rejoin", first, "--alone")
	wantRestore(t, "is restored", other, "--rejoin")
	startAll(hub, second)
	if got := second.networkID(); got != network {
		t.Errorf("the members have formed network %s, want %s", got, network)
	}
}

// The first member has no network.join, and its backup does not list the other members.
func TestFirstMemberRejoinsFromItsBackup(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in, out := w.netInbox("", "orders"), w.outbox("orders", "orders")
	hub, second, third := w.member("hub", in), w.member("second", out), w.member("third")
	withKey(w.networkKey("key"), hub, second, third)
	joinVia(hub, second, third)
	hub.startReady()
	network, archive := hub.networkID(), hub.saveBackup()
	startAll(second, third)
	second.awaitOutput([]string{"health"}, "can lose 1")
	hub.kill()
	hub.wipe()
	out.put("queued")
	wantRestore(t, "when the other members have added it", archive, "--rejoin")
	hub.startReady()
	if got := hub.networkID(); got != network {
		t.Fatalf("the member has formed network %s, want %s", got, network)
	}
	in.awaitFile("queued")
	hub.awaitOutput([]string{"health"}, "can lose 1")
}

// The node cannot become ready, because its network has no other member.
func TestInterruptedRestoreNamesItsRunningNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	hub := newWorld(t).member("hub")
	hub.startReady()
	archive := hub.saveBackup()
	hub.kill()
	hub.wipe()

	var out strings.Builder
	restore := exec.CommandContext(t.Context(), relayBinary(t), "backup", "restore", archive, "--rejoin", "--start")
	restore.Stdout, restore.Stderr = &out, &out
	if err := restore.Start(); err != nil {
		t.Fatal(err)
	}
	hub.awaitBody("/readyz", "waiting for a node of network")
	err := errors.Join(restore.Process.Signal(os.Interrupt), restore.Wait())

	var pid int
	_, rest, _ := strings.Cut(out.String(), "as process ")
	if _, err := fmt.Sscanf(rest, "%d", &pid); err != nil || pid <= 0 {
		t.Fatalf("the output has no process id:\n%s", &out)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	hub.awaitOutput([]string{"status"}, "connection refused")
	if text := out.String(); err == nil || !hasAll(text, []string{"interrupted; the node is running", "--alone", "again with:\n  bucket-relay start"}) || strings.Contains(text, "To finish") {
		t.Errorf("got %v, want a failure with advice and without a second start:\n%s", err, text)
	}
}

func TestRestoreDetectsAMemberThatIsNewerThanTheBackup(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub, second := w.member("hub"), w.member("second")
	joinVia(hub, second)
	hub.startReady()
	archive := hub.saveBackup()
	second.startReady()
	hub.kill()
	hub.wipe()
	wantRestore(t, "another member may still be running", archive)
}

func TestRestoredMemberKnowsWhenItRecordedItsDevices(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newKeyFleet(t)
	hub := f.members[0]
	hub.startReady()
	shop := f.startSite("shop", "", f.invite("shop"))
	before := time.Now().UTC().Format(time.RFC3339Nano)
	hub.stop() // saves the list of sites
	hub.startReady()
	archive := hub.saveBackup()
	hub.kill()
	hub.wipe()
	wantRestore(t, "is restored", archive, "--force")
	hub.startReady()
	f.useKeys(f.oldLine + f.newLine)
	hub.mustChange("key", "carry", "--before", before)
	hub.awaitMatch("key status", `next: remove the old line`)
	f.useKeys(f.newLine)
	f.exchange("monday", shop)
}
