package systemtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// entriesOfJobs returns the files and directories of a worker that are not part of its fixed layout.
func entriesOfJobs(dir string) (found []string) {
	for _, pattern := range []string{
		"jobs/[^.]*", "results/[^.]*", "tmp/*", "jobs/.relay/each/leftovers/*", "jobs/.relay/each/try/*/*", "jobs/.relay/each/notes/*",
		"results/.each/*/[^.]*", "results/.relay/queues/*/[^.]*",
	} {
		matches, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
		found = append(found, matches...)
	}
	return found
}

func TestNothingAccumulatesInAWorker(t *testing.T) {
	t.Parallel()
	f := configureFarm(t)
	f.jobs.options = append(f.jobs.options, "subdirectories: true")
	f.hub.startReady()
	f.invite()
	const script = `cp "$1" "$1.ppm"; cp "$1" page; cp page "$TMPDIR/copy"; cp copy "$2.out"`
	worker := f.startWorker("--parallel", "2", "--", "sh", "-c", script, "sh", "{}", "{result}")
	var jobs []string
	for i := range 40 {
		dir := fmt.Sprintf("%d/%d", i%4, i)
		for _, parent := range []string{f.dir, f.jobs.dir} {
			if err := os.MkdirAll(filepath.Join(parent, dir), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		jobs = append(jobs, dir+"/job")
	}
	f.submit(jobs...)
	f.awaitResults(jobs...)
	nodetest.Within(t, waitLimit, "the removal of all that the jobs have left", func() (bool, string) {
		left := entriesOfJobs(f.workerDirs()[0])
		return len(left) == 0, fmt.Sprint(left)
	})
	worker.stop()
	f.wantNoTrace()
}

func TestResultThatTheOutboxWouldNotSendFailsItsAttempt(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	const script = `cp "$1" "$2.out"; case $1 in */latin) : > "$2$(printf '\351')";; *) : > "$2.tmp";; esac`
	worker := f.startWorker("--tries", "1", "--", "sh", "-c", script, "sh", "{}", "{result}")
	f.submit("latin", "plain")
	f.wantFailedBatch(`"latin\xe9" cannot be published`, "UTF-8")
	f.mustRun("dead", "rm", "--workers", "--all", "--yes")
	f.awaitResults("plain")
	worker.stop()
	f.wantOnlyResults("plain.out", "plain.tmp")
}

// The second SIGHUP must not cut the grace period short.
func TestHangUpStopsAWorkerWhoseOutputIsClosed(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	const script = `: > "$0/begun"; until [ -e "$0/go" ]; do sleep 0.05; done; echo printed; cp "$1" "$2.out"`
	const closeOutput = `exec "$@" > >(sed '/stopping/ { s/^/closed: /; q; }' -u; exec <&-; echo reader has ended) 2>&1`
	worker := f.startWrappedWorker([]string{"env", "--default-signal=HUP", "bash", "-c", closeOutput, "bash"},
		"--grace", "10m", "--", "sh", "-c", script, f.dir, "{}", "{result}")
	f.submit("job")
	nodetest.Within(t, waitLimit, "the start of the job", func() (bool, string) {
		_, err := os.Stat(filepath.Join(f.dir, "begun"))
		return err == nil, worker.tail()
	})
	worker.send(syscall.SIGHUP)
	worker.awaitOutput("reader has ended")
	worker.send(syscall.SIGHUP)
	f.writeFile(filepath.Join(f.dir, "go"), "")
	if state := worker.awaitEnd(waitLimit); !state.Success() {
		t.Fatalf("%v\n%s", state, worker.tail())
	}
	f.awaitResults("job")
	f.wantNoTrace()
}

func TestEachStopsAtAHangUpUnlessThatIsIgnored(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	start := func(name, option string) *process {
		const printIgnored = `grep SigIgn /proc/$$/status`
		p := startProcess(t, filepath.Join(w.dir, name+".log"), "env", nil,
			"--default-signal", option, relayBinary(t), "each", w.mkdir(name), "--", "sh", "-c", printIgnored)
		p.awaitOutput("processing files")
		p.send(syscall.SIGHUP)
		return p
	}
	if p := start("default", "--default-signal=HUP"); !p.awaitEnd(waitLimit).Success() {
		t.Errorf("%v\n%s", p.state, p.tail())
	}
	p := start("nohup", "--ignore-signal=HUP")
	w.writeFile(filepath.Join(w.dir, "nohup", "file"), "")
	p.awaitOutput(`SigIgn:\s+[0-9a-f]*0001\n`) // the command ignores SIGHUP too, but not SIGPIPE
	p.stop()
}

func TestWorkerExitsWhenItsDirectoryIsGone(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	worker := f.startWorker(copyJob...)
	dir := f.workerDirs()[0]
	worker.send(syscall.SIGSTOP) // a worker that sees a part of its directory rightly keeps that part
	nodetest.Within(t, waitLimit, "the removal", func() (bool, string) {
		err := os.RemoveAll(dir) // the worker may create a file before the signal arrives
		return err == nil, fmt.Sprint(err)
	})
	worker.send(syscall.SIGCONT)
	code := worker.awaitEnd(waitLimit).ExitCode()
	if code != 1 || !strings.Contains(worker.output(), "is gone; start the worker again") || slices.Contains(f.workerDirs(), dir) {
		t.Errorf("exit code %d\n%s", code, worker.tail())
	}
	f.wantNoTrace()
}

func TestResultArrivesWithTheTimeOfItsJob(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	taken := time.Date(2019, 5, 6, 7, 8, 9, 0, time.UTC)
	staged := filepath.Join(f.dir, "job")
	f.writeFile(staged, "job")
	if err := errors.Join(os.Chtimes(staged, taken, taken), os.Rename(staged, filepath.Join(f.jobs.dir, "job"))); err != nil {
		t.Fatal(err)
	}
	worker := f.startWorker(append([]string{"--keep-time"}, copyJob...)...)
	f.awaitResults("job")
	worker.stop()
	if info, err := os.Stat(filepath.Join(f.results.dir, "job.out")); err != nil || !info.ModTime().Equal(taken) {
		t.Errorf("got %+v, %v", info, err)
	}
}
