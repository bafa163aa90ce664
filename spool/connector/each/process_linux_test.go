package each

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// survivor returns a script whose first attempt starts a background process and then runs rest. Later
// attempts exit with 65 if that process is still running. The process writes its ID to the file pid.
func survivor(w *fixture, launcher, rest string) string {
	return fmt.Sprintf(`cd %q
if [ $RELAY_ATTEMPT != 1 ]; then grep -q . /proc/$(cat pid)/cmdline 2>/dev/null && exit 65; exit 0; fi
%s sh -c 'echo $$ > pid; exec sleep 30' >/dev/null 2>&1 &
until [ -s pid ]; do sleep 0.01; done
%s`, filepath.Dir(w.in), launcher, rest)
}

func TestFailedAttemptLeavesNoProcess(t *testing.T) {
	for _, launcher := range []string{"", "env -i", "3<&- setsid"} {
		t.Run(launcher, func(t *testing.T) {
			w := newFixture(t, "")
			w.cfg.Command[2] = survivor(w, launcher, "exit 1")
			w.put("a")
			w.runUntil("a again", "a done")
		})
	}
}

// killDuringAttempt kills a runner with SIGKILL while a background process of its command is running.
func killDuringAttempt(t *testing.T, launcher string) *fixture {
	t.Helper()
	w := newFixture(t, "")
	w.cfg.Command[2] = survivor(w, launcher, "echo started >&2; wait")
	w.put("a")
	child, out := startChild(t, w, w.cfg.Command[2])
	if _, err := fmt.Fscanln(out, new(string)); err != nil {
		t.Fatal(err)
	}
	_ = child.Process.Kill()
	_ = child.Wait() // reports the signal
	return w
}

func TestRestartKillsSurvivors(t *testing.T) {
	for _, launcher := range []string{"", "3<&- setsid"} {
		t.Run(launcher, func(t *testing.T) { killDuringAttempt(t, launcher).runUntil("a done") })
	}
}

func TestRestartWaitsForASurvivorThatItCannotFind(t *testing.T) {
	w := killDuringAttempt(t, "env -i")
	w.start()
	nodetest.Eventually(t, "an error report", func() (bool, string) {
		return strings.Contains(w.errorLog(), "still running"), fmt.Sprint(w.outcomes())
	})
	w.awaitBlocker("could not be killed")
	var pid int
	text, err := os.ReadFile(filepath.Join(filepath.Dir(w.in), "pid"))
	if _, scanErr := fmt.Sscan(string(text), &pid); err != nil || scanErr != nil {
		t.Fatal(err, scanErr)
	}
	wantFiles(t, "outcomes while the process runs", w.outcomes())
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	w.await("a done")
	w.awaitBlocker("")
}

// Each command orphans a process and waits until it is reaped: kill -0 succeeds for a zombie.
// The reaper must leave the commands' own exit codes to the runner.
func TestProcess1ReapsOrphans(t *testing.T) {
	w := newFixture(t, "")
	const files = 20
	for i := range files {
		w.put(fmt.Sprint(i))
	}
	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), childDir+"="+filepath.Dir(w.in), childScript+`=test $PPID = 1 || exit 65
pid=$(sleep 0.01 >/dev/null & echo $!)
for i in $(seq 500); do kill -0 $pid 2>/dev/null || exec cat; sleep 0.01; done; exit 65`)
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: os.Geteuid(), HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: os.Getegid(), HostID: os.Getegid(), Size: 1}},
	}
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Skipf("no PID namespace: %v", err)
	}
	defer func() { _, _ = child.Process.Kill(), child.Wait() }()
	for lines, n := bufio.NewScanner(out), 1; n <= files; n++ {
		if !lines.Scan() || len(w.dead()) > 0 {
			t.Fatalf("an orphan was not reaped: %+v, %v", w.dead(), lines.Err())
		}
	}
	if got := tree(t, w.out); len(got) != files {
		t.Errorf("outputs after %d attempts: %q", files, got)
	}
}

func TestPossibleDuplicateIsPassedToTheCommand(t *testing.T) {
	t.Setenv("RELAY_POSSIBLE_DUPLICATE", "inherited")
	w := newFixture(t, `test $RELAY_ATTEMPT = 2 && echo "[$RELAY_POSSIBLE_DUPLICATE]"`)
	w.cfg.Out = w.out
	w.put("plain", "tagged")
	in, err := disk.Open(w.in)
	if err != nil {
		t.Fatal(err)
	}
	f, err := in.Append("tagged")
	if err != nil {
		t.Fatal(err)
	}
	supported := f.SetTag("hop"+spool.DuplicateTag) == nil && f.Tag() != ""
	if err := errors.Join(f.Close(), in.Close()); err != nil {
		t.Fatal(err)
	}
	if !supported {
		t.Skip("the file system has no extended attributes")
	}
	w.runUntil("plain again", "plain done", "tagged again", "tagged done")
	wantFiles(t, "outbox", tree(t, w.out), "plain=[]", "tagged=[1]")
}

func TestAttemptEndsSoonAfterItsLastProcess(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "work"), 0o700); err != nil {
		t.Fatal(err)
	}
	parent, err := disk.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = parent.Close() }()
	synctest.Test(t, func(t *testing.T) {
		lock, err := os.Open(filepath.Join(dir, "work"))
		mustSucceed(t, err, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
		time.AfterFunc(time.Millisecond, func() { _ = lock.Close() }) // as the exit of its process does
		r := &runner{ctx: t.Context(), store: &store{}, status: &status{}}
		r.cfg.seams.exitTimeout = exitTimeout
		if began := time.Now(); !r.endProcesses(parent, 1, "work") || time.Since(began) > 10*time.Millisecond {
			t.Errorf("the attempt ended after %v of simulated time", time.Since(began))
		}
	})
}
