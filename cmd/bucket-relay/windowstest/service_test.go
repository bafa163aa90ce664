//go:build wine && linux

package windowstest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

const serviceKey = `HKLM\System\CurrentControlSet\Services\bucket-relay`

var toolOfLinux = regexp.MustCompile(`\b(sudo|systemctl|journalctl|chmod|chown|apt)\b`)

// wantOutput runs the Windows program, and checks its exit code and that its output has all the parts.
func wantOutput(t *testing.T, pc *wine.Prefix, args []string, exitCode int, parts ...string) {
	t.Helper()
	code, output := wine.Run(t, relay(pc, args...))
	if code != exitCode || toolOfLinux.MatchString(output) {
		t.Fatalf("%q: exit code %d, want %d and no tool of Linux\n%s", args, code, exitCode, output)
	}
	for _, part := range parts {
		if !strings.Contains(output, part) {
			t.Errorf("%q: the output lacks %q\n%s", args, part, output)
		}
	}
}

// stopService stops the service. Unlike on Windows, net stop does not wait for it under Wine.
func stopService(t *testing.T, pc *wine.Prefix) {
	t.Helper()
	isActive := func() (bool, string) {
		active := wine.MustRun(t, pc.Command("net", "start"))
		return strings.Contains(active, "Bucket-Relay"), active
	}
	if is, active := isActive(); !is {
		t.Fatalf("the service is not running:\n%s", active)
	}
	wine.MustRun(t, pc.Command("net", "stop", "bucket-relay"))
	await(t, "the end of the service", func() (bool, string) {
		is, active := isActive()
		return !is, active
	})
}

func contentOf(path string) string {
	content, _ := os.ReadFile(path) // the caller compares the content
	return string(content)
}

func TestServiceFromJoinToRemoval(t *testing.T) {
	t.Parallel()
	pc := wine.New(t)
	s := invite(t, pc, options{copies: true})
	state, installed := pc.DriveC("ProgramData", "bucket-relay"), pc.DriveC("Program Files", "bucket-relay", "bucket-relay.exe")
	log := func() string { return contentOf(filepath.Join(state, "relay.log")) }
	logOnFailure(t, "the service", log)
	run := func(line string, parts ...string) { t.Helper(); wantOutput(t, pc, strings.Fields(line), 0, parts...) }

	// The paths have another case and a final backslash. The later commands find the port in the configuration.
	wantOutput(t, pc, []string{
		"join", pc.Path(s.invitation), "--http", s.addr, "--start",
		"--copy", "up=" + strings.ToLower(pc.Path(s.out)) + `\,settle=1s`, "--collect", "down=" + pc.Path(s.in) + `\,replace`,
	}, 0, "preview, tested under Wine", "bucket-relay selftest", "Bucket-Relay is ready", pc.Path(installed), pc.Path(s.out)+": new and changed")
	s.exchange("first.csv")
	if info, err := os.Stat(state); err != nil || info.Mode()&0o007 != 0 { // Wine stores an ACL as a mode
		t.Errorf("other users can open %s: %v, %v", state, info, err)
	}
	run("check", "is valid")
	run("status --check")
	run("reload", "nothing has changed")

	stopService(t, pc)
	if ready, _ := isReady(s.addr); ready || !strings.Contains(log(), "stopping") {
		t.Error("net stop has not stopped the node in order")
	}
	wine.MustRun(t, pc.Command("net", "start", "bucket-relay"))
	s.exchange("restarted.csv")
	pc.Reboot(t)
	s.exchange("rebooted.csv")

	// An outbox archives its files until it is told otherwise.
	moved := pc.DriveC("Moved")
	run(`add --send up=C:\Moved`, "for 7d", "The node was reloaded")
	put(t, moved, "kept.csv", "1")
	archives := filepath.Join(state, "data", "archives")
	await(t, "the archived file", func() (bool, string) {
		found, _ := filepath.Glob(filepath.Join(archives, "*", "kept.csv"))
		return len(found) == 1, readFiles(t, archives).String()
	})
	run(`add --send up=c:\moved --no-archive`, "after: delete")
	put(t, moved, "deleted.csv", "2")
	awaitFile(t, s.hub.in, "deleted.csv", "2")
	awaitDrained(t, moved)
	if archived := readFiles(t, archives); len(archived) != 1 {
		t.Errorf("the archives have %v", archived)
	}
	run(`close c:\MOVED\ --yes`, "entry removed")
	wantOutput(t, pc, []string{"add", "--collect", `down=C:\ProgramData\BUCKET-RELAY`}, 2, "belongs to Windows or to the service")

	// The service runs its own copy of a new version.
	version := contentOf(windowsRelay) + "next version"
	put(t, s.dir, "next.exe", version)
	wine.MustRun(t, pc.Command(filepath.Join(s.dir, "next.exe"), "service", "install"))
	if err := os.Remove(filepath.Join(s.dir, "next.exe")); err != nil || contentOf(installed) != version {
		t.Errorf("the program was not replaced: %v", err)
	}
	s.exchange("upgraded.csv")

	s.awaitCopied() // only the next file may count as queued
	s.hub.process.Kill()
	put(t, s.out, "waits.csv", "3")
	client := s.api()
	defer client.Close()
	await(t, "the queued file", func() (bool, string) {
		all, err := client.Spools(t.Context())
		return slices.ContainsFunc(all.Spools, func(o httpapi.Spool) bool { return o.Queued > 0 }), fmt.Sprint(all, err)
	})
	run("service remove", "The service was removed", pc.Path(state), pc.Path(s.out)+" has files that are not delivered")
	await(t, "the deletion of the service", func() (bool, string) { // it follows the exit of the service's process
		code, output := wine.Run(t, pc.Command("reg", "query", serviceKey))
		return code != 0, output
	})
	if ready, _ := isReady(s.addr); ready || contentOf(filepath.Join(state, "token")) == "" {
		t.Error("the node still runs, or its token is gone")
	}
}

func TestServiceTrustsOnlyItsOwnDirectoryAndLogsAFailedStart(t *testing.T) {
	t.Parallel()
	pc := wine.New(t)
	s := invite(t, pc, options{})
	state, join := pc.DriveC("ProgramData", "bucket-relay"), []string{"join", pc.Path(s.invitation), "--http", s.addr}
	for _, dir := range []string{state, pc.DriveC("relay")} {
		if os.Mkdir(dir, 0o777) != nil || os.Chmod(dir, 0o777) != nil {
			t.Fatal("cannot create ", dir)
		}
		wantOutput(t, pc, join, 1, pc.Path(dir)+" is open to ordinary users", "move it away")
		if err := os.Remove(dir); err != nil { // it is still empty
			t.Fatal(err)
		}
	}
	wantOutput(t, pc, join, 0, "bucket-relay service install")
	wantOutput(t, pc, []string{"service", "install"}, 0, "starts at boot")
	s.out, s.in = pc.DriveC("relay", "out", "up"), pc.DriveC("relay", "in", "down")
	s.exchange("default.csv")

	put(t, state, "relay.yaml", "mistake: true\n")
	pc.Reboot(t)
	await(t, "the error in the log", func() (bool, string) {
		log := contentOf(filepath.Join(state, "relay.log"))
		return strings.Contains(log, "mistake"), log
	})
	wantOutput(t, pc, []string{"service", "remove"}, 0, "The configuration cannot be read")
}

func TestSetUpRefusesWhatWindowsLacks(t *testing.T) {
	t.Parallel()
	s := invite(t, sharedPC, options{})
	out, in := s.pc.Path(s.out), s.pc.Path(s.in)
	put(t, s.dir, "member.invite", s.hub.mustRun("invite", "n2", "--member"))
	put(t, s.dir, "ordered.invite", s.hub.mustRun("invite", "second", "--send", "up,ordered", "--server", s.hub.addr))
	put(t, s.dir, "linux.invite", s.hub.mustRun("invite", "third", "--send", "up=/srv/A", "--server", s.hub.addr))
	for _, tc := range []struct {
		invitation string
		flags      []string
		want       string
	}{
		{"member", nil, "a member is not supported on Windows"},
		{"ordered", nil, "--send up,no-ordered"},
		{"till", []string{"--send", "up=" + out + ",ordered"}, "an ordered outbox is not supported on Windows"},
		{"till", []string{"--collect", "down=" + in + ",processed"}, "processed is not supported on Windows"},
		{"till", []string{"--send", "up=" + out + `\New`, "--collect", "down=" + strings.ToUpper(out) + `\new\`}, "is also an outbox"},
		{"till", []string{"--copy", "up=" + out + `" --start`}, "remove the backslash"},
		{"till", []string{"--copy", "up=C:"}, `use C:\`},
		{"linux", nil, "is not an absolute path on this machine"},
	} {
		args := append([]string{"join", s.pc.Path(filepath.Join(s.dir, tc.invitation+".invite")), "--config", s.config(), "--dir", s.pc.Path(s.dir)}, tc.flags...)
		if code, output := wine.Run(t, relay(s.pc, args...)); code == 0 || !strings.Contains(output, tc.want) || toolOfLinux.MatchString(output) {
			t.Errorf("%s %q: exit code %d, want %q\n%s", tc.invitation, tc.flags, code, tc.want, output)
		}
	}
	if _, err := os.Stat(filepath.Join(s.dir, "config")); err == nil {
		t.Error("a refused join has left its configuration")
	}
	wantOutput(t, s.pc, []string{"init", "--start"}, 2, "a member is not supported on Windows")
	wantOutput(t, s.pc, []string{"start"}, 2, "net start bucket-relay")
	wantOutput(t, s.pc, []string{"service", "start"}, 2, "did you mean install?")
	wantOutput(t, s.pc, []string{"join", "--help"}, 0, `runs=D:\Data`)
}

func TestJoinProtectsItsSecretsInAnOpenDirectory(t *testing.T) {
	t.Parallel()
	s := invite(t, sharedPC, options{})
	if err := os.Chmod(s.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	const warning = "other users of this machine can read"
	if output := s.join(); strings.Contains(output, warning) {
		t.Error(output)
	}
	token := filepath.Join(s.dir, "config", "token")
	for _, path := range []string{token, filepath.Join(s.dir, "data")} {
		if info, err := os.Stat(path); err != nil || info.Mode()&0o007 != 0 { // Wine stores an ACL as a mode
			t.Errorf("other users can open %s: %v, %v", path, info, err)
		}
	}
	// Wine forgets the ACL when the mode changes.
	if err := os.Chmod(token, 0o644); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, s.pc, []string{"check", "--config", s.config()}, 0, warning)
}
