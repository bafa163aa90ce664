package systemtest

import (
	"errors"
	"fmt"
	"net"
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

func TestBackupReplacesAWaitingMember(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	prices, in := w.outbox("prices", "prices"), w.netInbox("", "prices")
	hub := w.member("hub", prices, w.netInbox("", "orders"))
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	w.site("shop", hub.invitedToken("shop", "--collect", "prices"), []*node{hub}, in).startReady()
	hub.awaitOutput([]string{"collectors"}, "shop")
	network, archive := hub.networkID(), hub.saveBackup()
	hub.awaitNetworkFlag(prices.dir)
	hub.kill()
	wantRestore(t, "already holds a node", archive)

	hub.wipe()
	hub.start()
	prices.put("waiting")
	hub.awaitOutput([]string{"status"}, "waits for its network", "bucket-relay backup restore")
	wantRestore(t, "stop", archive)
	hub.stop()
	wantRestore(t, "is restored", archive)
	hub.startReady()
	in.awaitFile("waiting")
	if got := hub.networkID(); got != network {
		t.Errorf("the member has network %s, want %s", got, network)
	}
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
	wantRestore(t, "takes the current table from the other members", archive, "--rejoin")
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
	hub.awaitMatch("key status", `next: run 'bucket-relay key remove'`)
	f.useKeys(f.newLine)
	f.exchange("monday", shop)
}

func TestSecretsInRedirectedOutputStayPrivate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	in, out := w.netInbox("", "orders"), w.outbox("prices", "prices")
	hub := w.member("hub", in, out)
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	hub.awaitOutput([]string{"collectors"}, "orders")
	config := hub.writeConfig()
	for i, command := range []func() *exec.Cmd{
		func() *exec.Cmd { return hub.cliCommand("backup", "save", "-", "--config", config) },
		func() *exec.Cmd { return hub.cliCommand("invite", "shop", "--send", "orders") },
		func() *exec.Cmd { return hub.cliCommand("token", "new", "--read") },
		func() *exec.Cmd { return hub.cliCommand("page") },
		func() *exec.Cmd { return exec.CommandContext(t.Context(), relayBinary(t), "key", "new") },
	} {
		for _, dir := range []string{w.dir, in.dir, out.dir} {
			file, err := os.Create(filepath.Join(dir, fmt.Sprint("secret-", i)))
			if err := errors.Join(err, file.Chmod(0o644)); err != nil {
				t.Fatal(err)
			}
			var stderr strings.Builder
			cmd := command()
			cmd.Stdout, cmd.Stderr = file, &stderr
			runErr := cmd.Run()
			info, err := file.Stat()
			if err := errors.Join(err, file.Close()); err != nil {
				t.Fatal(err)
			}
			isPrivate := runErr == nil && info.Size() > 0 && info.Mode() == 0o600
			isRejected := runErr != nil && info.Size() == 0 && strings.Contains(stderr.String(), "is an outbox or inbox")
			if isOutside := dir == w.dir; isPrivate != isOutside || isRejected == isOutside {
				t.Errorf("%s > %s: %v, %d bytes with mode %v\n%s", cmd, file.Name(), runErr, info.Size(), info.Mode(), &stderr)
			}
		}
	}
	for _, dir := range []string{in.dir, out.dir} {
		if text, err := hub.cli("backup", "save", filepath.Join(dir, "hub.tar.gz"), "--config", config); err == nil || !strings.Contains(text, "is an outbox or inbox") {
			t.Errorf("a backup in %s: %v\n%s", dir, err, text)
		}
	}
}

func TestBackupNeedsOnlyTheConfiguration(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub")
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	runUntilCommitted(t, func() *exec.Cmd {
		save := exec.CommandContext(t.Context(), relayBinary(t), "backup", "save", filepath.Join(w.dir, "hub.tar.gz"), "--config", hub.writeConfig())
		save.Env = []string{} // as under cron
		return save
	})
}

// wantSameFromDryRun restores an archive after a dry run, and requires the same exit code and message from both.
func wantSameFromDryRun(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	for _, mode := range []string{"--dry-run=true", "--dry-run=false"} {
		cmd := exec.CommandContext(t.Context(), relayBinary(t), append([]string{"backup", "restore", mode}, args...)...)
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != wantCode || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, want exit code %d and %q\n%s", cmd, err, wantCode, want, out)
		}
	}
}

func TestDryRunEndsLikeTheRestore(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hub, key := w.member("hub"), w.networkKey("key")
	withKey(key, hub)
	hub.startReady()
	hub.awaitOutput([]string{"snapshot", "save", filepath.Join(w.dir, "snap")}, "1 node") // the restore probes the listed members
	archive := hub.saveBackup()
	wantSameFromDryRun(t, 1, "may still be running", archive)

	// The running node does not read this address, and nothing connects to it.
	config := hub.writeConfig()
	text, err := os.ReadFile(config)
	if err != nil {
		t.Fatal(err)
	}
	w.writeFile(config, string(text)+"advertise: 192.0.2.1\n")
	elsewhere := filepath.Join(w.dir, "elsewhere.tar.gz")
	hub.mustChange("backup", "save", elsewhere, "--config", config)
	hub.kill()
	hub.wipe()
	wantSameFromDryRun(t, 0, "advertises 192.0.2.1, which is not an address of this machine", elsewhere, "--rejoin")

	hub.wipe()
	hub.writeConfig()
	occupant, err := new(net.ListenConfig).Listen(t.Context(), "tcp", strings.TrimPrefix(hub.admin, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	wantSameFromDryRun(t, 1, "address already in use", archive, "--rejoin", "--start")
	if err := errors.Join(occupant.Close(), os.Remove(key)); err != nil {
		t.Fatal(err)
	}

	hub.wipe()
	wantSameFromDryRun(t, 0, key, archive, "--rejoin") // the configuration is checked with the archive's network key
}

func TestRestoredMemberListsASiteAsSilentUntilItReturns(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newKeyFleet(t)
	hub := f.members[0]
	hub.startReady()
	shop := f.startSite("shop", "", f.invite("shop"))
	hub.stop() // saves the list of sites
	hub.startReady()
	archive := hub.saveBackup()
	shop.kill()
	hub.kill()
	hub.wipe()
	wantRestore(t, "is restored", archive, "--force")
	hub.startReady()
	hub.awaitMatch("sites", `shop +\S+ +- .*no contact since the restore`)
	shop.startReady()
	hub.awaitMatch("sites", `(?m)^shop +\S+ +\d+s .* ok$`)
}

func TestHealthReportsChangesThatNoBackupHas(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub", w.netInbox("", "orders"))
	withKey(w.networkKey("key"), hub)
	wantAdvice := func(want string) {
		t.Helper()
		hub.awaitOutput([]string{"health"}, "leader hub", want)
		text, err := hub.cli("health")
		if err != nil || !strings.Contains(text, want) || strings.Contains(text, "backup save --config") != (want != "") {
			t.Fatalf("want a healthy network with the advice %q: %v\n%s", want, err, text)
		}
	}
	hub.startReady()
	wantAdvice("knows of no backup")
	hub.saveBackup()
	wantAdvice("")
	hub.stop()
	hub.startReady()
	wantAdvice("")

	hub.invitedToken("shop", "--send", "orders")
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	save := hub.cliCommand("backup", "save", "-", "--config", hub.writeConfig())
	save.Stdout = full
	if saveErr, closeErr := save.Run(), full.Close(); saveErr == nil || closeErr != nil {
		t.Fatalf("a backup to a full disk: %v, %v", saveErr, closeErr)
	}
	wantAdvice("its sites and tokens have changed since its last backup at")

	archive := hub.saveBackup()
	hub.kill()
	hub.wipe()
	wantRestore(t, "is restored", archive, "--force")
	hub.startReady()
	wantAdvice("")
	hub.mustChange("sites", "revoke", "shop", "--yes")
	wantAdvice("revocations")
}
