package systemtest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// farm is a member that sends jobs to the cluster "work" and collects their results. Its workers run the command work.
type farm struct {
	*world
	hub        *node
	key        string // the file with the network key
	jobs       *outbox
	results    *inbox
	invitation string // the file
	scratch    string // the parent of the workers' directories
	workerBin  string // relayBinary unless set
	started    int    // workers so far
}

// copyJob is a command for work whose result is the job's file.
var copyJob = []string{"--", "cp", "{}", "{result}.out"}

// configureFarm returns a farm whose hub has not started.
func configureFarm(t *testing.T) *farm {
	t.Helper()
	w := newWorld(t)
	f := &farm{world: w, key: w.networkKey("key"), scratch: w.mkdir("scratch")}
	f.jobs = w.outbox("jobs", "work")
	f.results = w.netInbox("results", "done", "subdirectories: true")
	f.hub = w.member("hub", f.jobs, f.results)
	withKey(f.key, f.hub)
	return f
}

// newFarm starts a hub, and invites workers.
func newFarm(t *testing.T) *farm {
	t.Helper()
	f := configureFarm(t)
	f.hub.startReady()
	f.invite()
	return f
}

// invite writes an invitation for workers. The flags are added to the command invite.
func (f *farm) invite(flags ...string) {
	f.t.Helper()
	f.invitation = filepath.Join(f.dir, "farm.invite")
	pollCommand(f.t, "an invitation", func() (bool, string) {
		var errs strings.Builder
		invite := f.hub.cliCommand(append([]string{"invite", "farm", "--work", "work", "--send", "done"}, flags...)...)
		invite.Path = cmp.Or(f.hub.bin, invite.Path) // the command encodes the invitation
		invite.Stderr = &errs
		text, err := invite.Output()
		f.writeFile(f.invitation, string(text))
		return err == nil, errs.String()
	})
}

func (f *farm) mustRun(args ...string) {
	f.t.Helper()
	if text, err := f.hub.cli(args...); err != nil {
		f.t.Fatalf("%q: %v\n%s", args, err, text)
	}
}

// startWorker runs work with further arguments, and waits until it takes jobs.
func (f *farm) startWorker(args ...string) *process {
	f.t.Helper()
	return f.startWrappedWorker(nil, args...)
}

// startWrappedWorker is startWorker with a prefix of the command line.
func (f *farm) startWrappedWorker(wrap []string, args ...string) *process {
	f.t.Helper()
	f.started++
	line := append(wrap, cmp.Or(f.workerBin, relayBinary(f.t)), "work", f.invitation, "--dir", f.scratch)
	p := startProcess(f.t, filepath.Join(f.dir, fmt.Sprint("worker", f.started, ".log")), line[0], nil, append(line[1:], args...)...)
	p.awaitOutput(`farm-[0-9a-f]{8} takes jobs from work`)
	return p
}

// awaitOutput waits until the output of a running process matches a pattern.
func (p *process) awaitOutput(pattern string) {
	p.t.Helper()
	wanted := regexp.MustCompile(pattern)
	nodetest.Within(p.t, waitLimit, "the output "+pattern, func() (bool, string) {
		hasEnded := !p.running()
		matches := wanted.MatchString(p.output())
		if hasEnded && !matches {
			p.t.Fatalf("the process has ended without the output %s: %v\n%s", pattern, p.state, p.tail())
		}
		return matches, p.tail()
	})
}

// submit renames jobs into the outbox. Each job contains its name.
func (f *farm) submit(names ...string) {
	f.t.Helper()
	for _, name := range names {
		staged := filepath.Join(f.dir, name)
		f.writeFile(staged, name)
		if err := os.Rename(staged, filepath.Join(f.jobs.dir, name)); err != nil {
			f.t.Fatal(err)
		}
	}
}

// awaitResults waits for the results of copyJob, and until the sender retains no job.
func (f *farm) awaitResults(names ...string) {
	f.t.Helper()
	for _, name := range names {
		nodetest.Within(f.t, waitLimit, "the result of "+name, func() (bool, string) {
			got, err := os.ReadFile(filepath.Join(f.results.dir, name+".out"))
			return string(got) == name, fmt.Sprintf("%q, %v", got, err)
		})
	}
	f.jobs.awaitEmpty(waitLimit)
}

// wantOnlyResults fails the test unless the hub has exactly the given results. A repeated job would add a name.
func (f *farm) wantOnlyResults(names ...string) {
	f.t.Helper()
	got := slices.DeleteFunc(listFiles(f.t, f.results.dir), func(name string) bool { return strings.HasPrefix(name, ".relay/") })
	slices.Sort(got)
	slices.Sort(names)
	if !slices.Equal(got, names) {
		f.t.Errorf("the results are %q, want %q", got, names)
	}
}

// workerDirs returns the directories that running and ended workers have.
func (f *farm) workerDirs() []string {
	f.t.Helper()
	dirs, err := filepath.Glob(filepath.Join(f.scratch, "*"))
	if err != nil {
		f.t.Fatal(err)
	}
	return dirs
}

// wantNoTrace fails the test if a worker has a directory or is listed.
func (f *farm) wantNoTrace() {
	f.t.Helper()
	if dirs := f.workerDirs(); len(dirs) > 0 {
		f.t.Errorf("the workers have left %v", dirs)
	}
	if text, err := f.hub.cli("sites"); err != nil || !strings.Contains(text, "there are no sites") {
		f.t.Errorf("sites: %v\n%s", err, text)
	}
}
