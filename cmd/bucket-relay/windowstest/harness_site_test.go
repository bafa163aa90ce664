//go:build wine && linux

package windowstest

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf16"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

// siteName is the name of every site in its network.
const siteName = "till"

// options has the options of each directory, as they follow the comma in --send and --collect.
type options struct {
	outbox, inbox       string
	hubOutbox, hubInbox string
	copies              bool   // the site uses --copy in place of --send
	hubProgram          string // the default is this version
}

// site is a node on Windows, with a hub of its own.
type site struct {
	t          testing.TB
	pc         *wine.Prefix
	hub        *hub
	options    options
	dir        string // has all its files
	in, out    string // their names have spaces and umlauts
	invitation string // the file
	addr       string // of the admin API

	process *wine.Process   // from the last call of start
	earlier []*wine.Process // from the calls before it
}

// startSite returns a running site on sharedPC.
func startSite(t testing.TB, o options) *site {
	t.Helper()
	s := invite(t, sharedPC, o)
	s.join()
	s.start()
	return s
}

// invite starts a hub, and returns a site that has an invitation and two empty directories.
func invite(t testing.TB, pc *wine.Prefix, o options) *site {
	t.Helper()
	dir := pc.TempDir(t)
	s := &site{
		t: t, pc: pc, hub: startHub(t, o), options: o, dir: dir, addr: freeAddr(t), invitation: filepath.Join(dir, "till.invite"),
		in: filepath.Join(dir, "Till Data", "Eingänge"), out: filepath.Join(dir, "Till Data", "Ausgänge"),
	}
	for _, dir := range []string{s.in, s.out} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	invitation := s.hub.mustRun("invite", siteName, "--send", "up", "--collect", "down", "--server", s.hub.addr)
	put(t, dir, filepath.Base(s.invitation), asPowerShellSaves(invitation))
	logOnFailure(t, "the site", s.log)
	return s
}

// asPowerShellSaves encodes text as the operator > of PowerShell 5 does.
func asPowerShellSaves(text string) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		encoded = binary.LittleEndian.AppendUint16(encoded, unit)
	}
	return string(encoded)
}

// joinArgs returns the arguments of a join that keeps the node's own files in their default places.
func (s *site) joinArgs() []string {
	send := "--send"
	if s.options.copies {
		send = "--copy"
	}
	outbox := s.options.outbox
	if !s.options.copies && !strings.Contains(outbox, "settle=") { // Windows reports no rename, so each file must settle
		outbox = strings.TrimPrefix(outbox+",settle=1s", ",")
	}
	return []string{
		"join", s.pc.Path(s.invitation), "--http", s.addr, "--subdirectories", "--yes",
		send, directory("up", s.pc.Path(s.out), outbox), "--collect", directory("down", s.pc.Path(s.in), s.options.inbox),
	}
}

// join configures the site with all its files in s.dir, and returns the command's output.
func (s *site) join(flags ...string) string {
	s.t.Helper()
	places := []string{"--config", s.config(), "--dir", s.pc.Path(s.dir), "--data-dir", s.dataDir()}
	return wine.MustRun(s.t, relay(s.pc, slices.Concat(s.joinArgs(), places, flags)...))
}

// config returns the Windows path of the configuration that join writes.
func (s *site) config() string { return s.pc.Path(filepath.Join(s.dir, "config", "relay.yaml")) }

// dataDir returns the Windows path of the data directory that join chooses.
func (s *site) dataDir() string { return s.pc.Path(filepath.Join(s.dir, "data")) }

// start runs the node in the foreground, and waits until it is ready.
func (s *site) start() {
	s.t.Helper()
	if s.process != nil {
		s.earlier = append(s.earlier, s.process)
	}
	s.process = wine.Start(s.t, relay(s.pc, "start", "--config", s.config()))
	runningSites.Store(s.t, s.process)
	awaitReady(s.t, s.addr, s.process)
}

// kill ends the node without warning.
func (s *site) kill() {
	s.t.Helper()
	if !s.process.IsRunning() {
		s.t.Fatalf("the site has exited by itself, with code %d", s.process.Wait())
	}
	s.process.Kill()
}

// runningSites has the last process that site.start has started, by test.
var runningSites sync.Map

// failAfterCrash ends a test whose site has exited by itself, so that the test does not wait in vain.
func failAfterCrash(t testing.TB) {
	t.Helper()
	value, _ := runningSites.Load(t)
	if p, ok := value.(*wine.Process); ok && !p.IsRunning() && p.Wait() > 0 { // a kill results in -1
		t.Fatalf("the site has exited with code %d", p.Wait())
	}
}

// log returns the output of all runs of start.
func (s *site) log() string {
	var log strings.Builder
	for _, p := range s.earlier {
		log.WriteString(p.Output())
	}
	if s.process != nil {
		log.WriteString(s.process.Output())
	}
	return log.String()
}

// command returns a command of the Windows program that addresses the running site.
func (s *site) command(args ...string) *exec.Cmd {
	cmd := relay(s.pc, args...)
	cmd.Env = append(cmd.Env, "BUCKET_RELAY_ADDR="+s.addr, "BUCKET_RELAY_CONFIG="+s.config(), "BUCKET_RELAY_DATA_DIR="+s.dataDir())
	return cmd
}

// api returns a client for the site's admin API. Windows cannot tell its user, so it presents the local token of the
// site or of the service.
func (s *site) api() *httpapi.Client {
	s.t.Helper()
	token := credentials.LocalToken(filepath.Join(s.dir, "data"), s.pc.DriveC("ProgramData", "bucket-relay", "data"))
	client, err := httpapi.NewClientWith(httpapi.Access{LocalToken: token}, s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	return client
}

// exchange sends a file with the given name each way, and waits for both.
func (s *site) exchange(name string) {
	s.t.Helper()
	put(s.t, s.out, name, "up")
	put(s.t, s.hub.out, name, "down")
	awaitFile(s.t, s.hub.in, name, "up")
	awaitFile(s.t, s.in, name, "down")
}
