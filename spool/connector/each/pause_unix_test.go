//go:build unix

package each_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

func TestRejectedLoginWaitsForAChangeOfTheCredentials(t *testing.T) {
	for _, step := range []string{"check", "upload"} {
		t.Run(step, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "password")
			nodetest.MustWrite(t, path, "wrong")
			var rejected, polls atomic.Int32
			login := func() error {
				changed := remote.WatchFiles(path, "")
				if text, err := os.ReadFile(path); err != nil || string(text) == "right" {
					return err
				}
				rejected.Add(1)
				return &remote.Failure{Cause: remote.Credentials, Reason: "rejected", CredentialsChanged: func() bool { polls.Add(1); return changed() }}
			}
			to := scripted{check: login}
			if step == "upload" {
				to = scripted{deliver: func(context.Context, string) error { return login() }}
			}
			d := newScripted(t, to)
			each.SetSecond(&d.cfg, 100*time.Millisecond) // the wait is then 90 s
			d.putNumbered(3, "%d")
			d.start()
			d.awaitBlocker(remote.Credentials, "until a credential file is changed")
			nodetest.Eventually(t, "several ordinary pauses", func() (bool, string) { return polls.Load() > 5, "" })
			nodetest.MustWrite(t, path+".new", "right")
			must(t, os.Rename(path+".new", path))
			if d.awaitDone(3); rejected.Load() != 1 {
				t.Errorf("%d logins were rejected", rejected.Load())
			}
			d.awaitBlocker("", "")
		})
	}
}

func TestRejectedLoginIsRepeatedAfterTheWait(t *testing.T) {
	var tried atomic.Bool
	d := newScripted(t, scripted{check: func() error {
		if tried.Swap(true) {
			return nil
		}
		return &remote.Failure{Cause: remote.Credentials, CredentialsChanged: remote.WatchFiles()}
	}})
	d.put("a", "")
	d.start()
	d.awaitDone(1)
}

func TestWatchFilesSeesEveryKindOfChange(t *testing.T) {
	path, epoch := filepath.Join(t.TempDir(), "secret"), time.Unix(1, 0)
	for i, change := range []func() error{
		func() error { return os.WriteFile(path, []byte("a"), 0o600) },
		func() error { return os.Chtimes(path, epoch, epoch) },
		func() error {
			return errors.Join(os.WriteFile(path, []byte("b"), 0o600), os.Chtimes(path, epoch, epoch))
		},
		func() error { return os.Remove(path) },
	} {
		changed := remote.WatchFiles(path)
		before := changed()
		if must(t, change()); before || !changed() {
			t.Errorf("change %d: got %t before it and %t after it", i, before, changed())
		}
	}
}
