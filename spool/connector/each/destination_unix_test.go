//go:build unix

package each_test

// This file is the conformance suite. Every destination must pass it, on every server.

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func onAllServers(t *testing.T, test func(*testing.T, *remotetest.Server)) {
	onServers(t, test, s3Servers, sftpServers)
}

func TestDestinationStoresFilesWhole(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.cfg.Parallel = 4
		want := map[string]string{"empty": "", "large.bin": large, "sub/dir/a.json": "{}", "sub/b": "b", "ü +%2F?#&'$(x).txt": "odd", strings.Repeat("n", 255): "long"}
		for name, content := range want {
			d.put(name, content)
		}
		d.finish()
		d.wantOnServer(want)
	})
}

func TestDestinationReplacesNothing(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		want := map[string]string{"a.json": "theirs", "large": "theirs", "large~2": large}
		d.putOnServer("a.json", "theirs")
		d.putOnServer("large", "theirs")
		d.put("large", large)
		d.start()
		d.awaitDone(1)
		for n := 2; n <= 11; n++ {
			d.put("a.json", fmt.Sprint(n))
			as := d.awaitDone(n)[n-1]
			if want[as] = fmt.Sprint(n); n <= 9 && as != fmt.Sprintf("a~%d.json", n) {
				t.Errorf("file %d is called %s", n, as)
			}
		}
		if d.wantOnServer(want); len(want) != 13 {
			t.Errorf("got %d names", len(want))
		}
	})
}

func TestDestinationKeepsTheOrder(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.cfg.Ordered, d.cfg.Subdirectories, d.cfg.Parallel = true, false, 4
		d.put(".relay/"+spool.NumberedFlag, "")
		want := []string{"z.csv", "z.csv.md5", "a.csv", "a.csv.md5"}
		for i, name := range want {
			d.put(spool.NumberedName(uint64(i+1), name), name)
		}
		d.cfg.To = &failFirst{Destination: s.Open(t)}
		d.start()
		if got := d.awaitDone(4); !slices.Equal(got, want) {
			t.Errorf("got %v", got)
		}
	})
}

// failFirst fails its first delivery.
type failFirst struct {
	remote.Destination
	failed atomic.Bool
}

func (d *failFirst) Deliver(ctx context.Context, f *remote.File) (string, error) {
	if !d.failed.Swap(true) {
		return "", &remote.Failure{Cause: remote.Conflict}
	}
	return d.Destination.Deliver(ctx, f)
}

// holdsAllFiles verifies that a fault blocks all files without using up an attempt, and that the node
// sees its cause. The fault begins while each is running, and also lasts through a restart.
func holdsAllFiles(t *testing.T, s *remotetest.Server, cause remote.Cause, text string, begin func() (end func())) {
	d := newDelivery(t, s)
	d.cfg.Tries, d.cfg.Parallel = 1, 2
	stop := d.start()
	d.put("a", "1")
	d.awaitDone(1)
	end := begin()
	s.Proxy.BreakAt(1, func() {}) // an open SSH connection would outlive a change of keys
	d.put("b", "2")
	d.put("c", "3")
	if cause != remote.Credentials && cause != remote.Untrusted {
		d.awaitBlocker(cause, text)
	}
	stop()
	d.put("d", "4")
	d.start()
	d.awaitBlocker(cause, text)
	if d.log.Has(remotetest.SecretKey) {
		t.Error("the log has a secret")
	}
	end()
	d.awaitDone(4)
	d.awaitBlocker("", "")
	d.wantOnServer(map[string]string{"a": "1", "b": "2", "c": "3", "d": "4"})
}

func TestDestinationHoldsFilesWhileUnreachable(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		holdsAllFiles(t, s, remote.Unreachable, s.Proxy.Address+" is unreachable", func() func() {
			s.Proxy.Down.Store(true)
			return func() { s.Proxy.Down.Store(false) }
		})
	})
}

func TestDestinationHoldsFilesWhileMissing(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		holdsAllFiles(t, s, remote.Missing, "correct the URL", func() func() {
			must(t, os.Rename(s.Root, s.Root+"-gone"))
			return func() { must(t, os.Rename(s.Root+"-gone", s.Root)) }
		})
	})
}

// This test is not parallel, because it changes the environment.
func TestDestinationHoldsFilesWithWrongCredentials(t *testing.T) {
	for name, start := range s3Servers {
		t.Run(name, func(t *testing.T) {
			holdsAllFiles(t, start(t, serverRoot(t)), remote.Credentials, "AWS_ACCESS_KEY_ID", func() func() {
				t.Setenv("AWS_ACCESS_KEY_ID", "wrong")
				return func() { t.Setenv("AWS_ACCESS_KEY_ID", remotetest.AccessKey) }
			})
		})
	}
	for name, start := range sftpServers {
		t.Run(name, func(t *testing.T) {
			s := start(t, serverRoot(t))
			holdsAllFiles(t, s, remote.Credentials, "rejects the login", func() func() {
				other := filepath.Join(t.TempDir(), "other")
				remotetest.NewKey(t, other)
				return replaceFile(t, s.SFTP.Identity, other)
			})
		})
	}
}

// replaceFile atomically replaces a file with another, and returns a function that undoes that.
func replaceFile(t *testing.T, path, with string) (undo func()) {
	must(t, os.Link(path, path+".old"))
	must(t, os.Rename(with, path))
	return func() { must(t, os.Rename(path+".old", path)) }
}

func TestDestinationTimeoutUsesUpAnAttempt(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.cfg.Tries, d.cfg.Timeout = 1, 100*time.Millisecond
		checked, hang := make(chan struct{}), make(chan struct{})
		defer close(hang)
		d.cfg.To = afterCheck{s.Open(t), sync.OnceFunc(func() { s.Proxy.BreakAt(1, func() { <-hang }); close(checked) })}
		d.start()
		<-checked
		d.put("a", "1")
		d.awaitDead("timeout")
	})
}

// With a short --timeout, an upload ends before its connection shows that the server is unreachable.
func TestSilentDestinationHoldsFilesAfterATimeout(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, &remotetest.Server{})
	to := &silentDestination{}
	d.cfg.To, d.cfg.Tries, d.cfg.Timeout = to, 1, time.Millisecond
	d.put("a", "1")
	d.put("b", "2")
	d.start()
	nodetest.Eventually(t, "the end of the attempts", func() (bool, string) {
		c := d.counts()
		return c.Blocker.Cause == remote.Unreachable || c.Dead == 2, fmt.Sprint(c)
	})
	if c := d.counts(); c.Dead != 1 {
		t.Errorf("got %+v, want only the first file to use up an attempt", c)
	}
}

// silentDestination stops responding after its first check.
type silentDestination struct {
	remote.Destination
	checked atomic.Bool
}

func (d *silentDestination) Check(context.Context) error {
	if d.checked.Swap(true) {
		return &remote.Failure{Cause: remote.Unreachable, Reason: "no response"}
	}
	return nil
}

func (*silentDestination) Deliver(ctx context.Context, _ *remote.File) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

// afterCheck calls a function after each successful check.
type afterCheck struct {
	remote.Destination
	then func()
}

func (d afterCheck) Check(ctx context.Context) error {
	err := d.Destination.Check(ctx)
	if err == nil {
		d.then()
	}
	return err
}

// scenario is a file to deliver while something fails.
type scenario struct {
	name, content string
	isTaken       bool // another file has the name
}

// scenariosFor returns the scenarios that take different steps on a server. With SFTP, a name that is
// taken only adds a step.
func scenariosFor(s *remotetest.Server, multipart bool) []scenario {
	all := []scenario{{"name taken", "ours", true}}
	if s.S3.URL != "" {
		all = append(all, scenario{"small", "ours", false})
	}
	if s.S3.URL != "" && multipart {
		all = append(all, scenario{"multipart", large, false})
	}
	return all
}

func isFake(t *testing.T) bool { return strings.Contains(t.Name(), "fake") }

// atEveryStep runs each scenario with a fault at step 1, 2 and so on, until interrupt reports that the
// delivery ended before the fault. After each fault, the file must arrive once and whole. The standard tier
// takes every stride-th step.
func atEveryStep(t *testing.T, s *remotetest.Server, multipart bool, stride int, interrupt func(d *delivery, n int) (reached bool)) {
	for _, c := range scenariosFor(s, multipart) {
		for n := range disktest.Steps(t, math.MaxInt, stride, 1) {
			d, want := newDelivery(t, s), map[string]string{"a": c.content}
			if c.isTaken {
				d.putOnServer("a", "them")
				want = map[string]string{"a": "them", "a~2": c.content}
			}
			d.put("a", c.content)
			reached := interrupt(d, n)
			s.Proxy.BreakAt(0, nil)
			t.Logf("%s, step %d", c.name, n)
			d.finish()
			d.wantOnServer(want)
			if d.clearServer(); reached {
				continue
			}
			if n < 3 {
				t.Errorf("%s: the delivery ended before step %d", c.name, n)
			}
			break
		}
	}
}

func TestDestinationSurvivesABrokenConnectionAtEveryStep(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		atEveryStep(t, s, tier.Sample(t, false, true), 1, func(d *delivery, n int) bool {
			var armed, broken atomic.Bool
			d.cfg.To = afterCheck{s.Open(t), func() {
				if !armed.Swap(true) {
					s.Proxy.BreakAt(n, func() { broken.Store(true) })
				}
			}}
			defer d.start()()
			d.awaitDone(1)
			return broken.Load()
		})
	})
}

func TestDestinationSurvivesAPowerCutAtEveryStep(t *testing.T) {
	tier.Quick(t, "Uploaded files")
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		to := checkedOnce{s.Open(t)}
		atEveryStep(t, s, false, 1, func(d *delivery, n int) bool {
			disk := disktest.New(t)
			each.Hurry(&d.cfg, disk.Open)
			d.cfg.To = to
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			cfg := d.cfg
			cfg.OnStart = func() { disk.FailAt(n, disktest.ErrPowerCut) }
			cfg.Report, cfg.OnError = func(each.Result) { stop() }, func(error) { stop() }
			_ = each.Run(ctx, t.Context(), cfg) // returns the power cut
			reached := len(disk.Ops()) >= n
			disk.FailWhen(nil)
			disk.CutPower()
			disk.Restore(nil, cfg.Inbox)
			return reached
		})
	})
}

// checkedOnce skips the checks, which would log in again for each step.
type checkedOnce struct{ remote.Destination }

func (checkedOnce) Check(context.Context) error { return nil }

const childVariable = "EACH_TEST_DESTINATION"

type childConfig struct {
	Inbox  string
	Target remotetest.Target
}

// TestDestinationChild is the process that the next test kills. It prints a line after its check and waits
// for its standard input to close. It prints another line after a delivery.
func TestDestinationChild(t *testing.T) {
	var c childConfig
	if json.Unmarshal([]byte(os.Getenv(childVariable)), &c) != nil {
		return
	}
	cfg := each.Config{Inbox: c.Inbox, Parallel: 1, Tries: 3, Report: func(each.Result) { fmt.Println("done") }}
	cfg.To = afterCheck{c.Target.Open(t), func() {
		fmt.Println("checked")
		_, _ = fmt.Scanln() // fails with EOF
	}}
	each.Hurry(&cfg, nil)
	t.Fatal(each.Run(t.Context(), t.Context(), cfg))
}

// killAt runs each in a process and kills it when the n-th step of a delivery begins.
func (d *delivery) killAt(n int) (reached bool) {
	text, err := json.Marshal(childConfig{d.cfg.Inbox, d.target})
	must(d.t, err)
	child := exec.CommandContext(d.t.Context(), os.Args[0], "-test.run=^TestDestinationChild$", "-test.timeout=2m")
	child.Env = append(os.Environ(), childVariable+"="+string(text))
	in, err := child.StdinPipe()
	must(d.t, err)
	out, err := child.StdoutPipe()
	must(d.t, err)
	must(d.t, child.Start())
	defer func() { _, _ = child.Process.Kill(), child.Wait() }()
	lines := bufio.NewScanner(out)
	if !lines.Scan() || lines.Text() != "checked" {
		d.t.Fatalf("the child printed %q", lines.Text())
	}
	d.server.Proxy.BreakAt(n, func() { _ = child.Process.Kill() })
	must(d.t, in.Close())
	return !lines.Scan()
}

func TestDestinationSurvivesAKillAtEveryStep(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		atEveryStep(t, s, !isFake(t), 7, (*delivery).killAt)
	})
}

// A consumer frees the first name while the sender is down. The repeat must not use it.
func TestDestinationDoesNotRepeatUnderAFreedName(t *testing.T) {
	onAllServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.putOnServer("a", "them")
		d.put("a", "ours")
		d.loseResponse()
		must(t, os.Remove(filepath.Join(s.Dir, "a")))
		d.finish()
		d.wantOnServer(map[string]string{"a~2": "ours"})
	})
}

// loseResponse delivers one file, and stops each before it learns of the success.
func (d *delivery) loseResponse() {
	forgetful := &lostResponse{Destination: d.target.Open(d.t)}
	d.cfg.To = forgetful
	stop := d.start()
	nodetest.Eventually(d.t, "a delivery", func() (bool, string) { return forgetful.delivered.Load(), fmt.Sprint(d.counts()) })
	stop()
	d.cfg.To = nil
}

type lostResponse struct {
	remote.Destination
	delivered atomic.Bool
}

func (d *lostResponse) Deliver(ctx context.Context, f *remote.File) (string, error) {
	if _, err := d.Destination.Deliver(ctx, f); err != nil {
		return "", err
	}
	d.delivered.Store(true)
	<-ctx.Done()
	return "", ctx.Err()
}
