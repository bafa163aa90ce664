package delivery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// slowLink takes a second per MiB, and records the sizes of the files in the order of their arrival.
type slowLink struct {
	link.Link
	mu    *sync.Mutex
	sizes *[]int64
}

func (l slowLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	time.Sleep(time.Duration(offers[0].Size>>20) * time.Second)
	l.mu.Lock()
	for _, o := range offers {
		*l.sizes = append(*l.sizes, o.Size)
	}
	l.mu.Unlock()
	return l.Link.Send(ctx, offers)
}

type failOnError struct{ t *testing.T }

func (p failOnError) Done(f outbox.Archived, err error) {
	if err != nil {
		p.t.Errorf("%s: %v", f.Path, err)
	}
}

func (failOnError) Waiting(string) {}

// Without the wait, the small second version would overtake the large first one. The resend must not
// wait for a collector that is down.
func TestResendDeliversVersionsInOrder(t *testing.T) {
	for _, down := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b, archive := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b")), disktest.MemDir(t)
			want := []int64{8 << 20, 1}
			var files []outbox.Archived
			for i, size := range want {
				files = append(files, outbox.Archived{Name: "stock.csv", Path: fmt.Sprint(i), Size: size})
				if err := os.WriteFile(filepath.Join(archive, files[i].Path), make([]byte, size), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			b.unreachable("a").Store(down)
			var err error
			if b.ob, err = outbox.Open(t.Context(), outbox.Config{Dir: b.dir, Archive: archive}); err != nil {
				t.Fatal(err)
			}
			var mu sync.Mutex
			var sizes []int64
			b.up = Open(b.cfg, b.ob, func(to link.Endpoint) link.Link { return slowLink{b.net.open(to), &mu, &sizes} }, b.r)
			defer b.stop()
			resend, err := b.up.NewResend("a", false)
			if err != nil {
				t.Fatal(err)
			}
			if err := resend.Run(t.Context(), files, failOnError{t}); err != nil {
				t.Fatal(err)
			}
			b.advance(time.Minute)
			mu.Lock()
			defer mu.Unlock()
			if queued := b.status("a").Depth.Files; down && queued != 2 || !down && !slices.Equal(sizes, want) {
				t.Errorf("down %t: %d files are queued, and the sizes arrived as %v", down, queued, sizes)
			}
		})
	}
}

// startWithArchive starts the uploader with an archive that has the named files, and returns them.
func (b *fixture) startWithArchive(names ...string) (files []outbox.Archived) {
	b.t.Helper()
	cfg := outbox.Config{Dir: b.dir, Archive: disktest.MemDir(b.t), OpenDir: b.openDir}
	cfg.Ordered = b.ordered
	for _, name := range names {
		files = append(files, outbox.Archived{Name: name, Path: name})
		if err := os.WriteFile(filepath.Join(cfg.Archive, name), []byte("content of "+name), 0o600); err != nil {
			b.t.Fatal(err)
		}
	}
	var err error
	if b.ob, err = outbox.Open(b.t.Context(), cfg); err != nil {
		b.t.Fatal(err)
	}
	b.up = Open(b.cfg, b.ob, b.net.open, b.r)
	return files
}

// resend resends files to the collectors that the rules choose. It returns the paths of those that failed.
func (b *fixture) resend(files []outbox.Archived) (failed failedPaths, err error) {
	resend, err := b.up.NewResend("", false)
	if err == nil {
		err = resend.Run(b.t.Context(), files, &failed)
	}
	return failed, err
}

type failedPaths []string

func (p *failedPaths) Done(f outbox.Archived, err error) {
	if err != nil {
		*p = append(*p, f.Path)
	}
}

func (*failedPaths) Waiting(string) {}

func TestResendOfAnOrderedOutboxStopsAtAFileThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeAll, "a"))
		files := b.startWithArchive("1", "2", "3", "4")
		files[1].Path, files[3].Size = "missing", maxResendBytes // the last file gets its own batch
		if failed, err := b.resend(files); err == nil || !slices.Equal(failed, failedPaths{"missing"}) {
			t.Errorf("got %v, %v", failed, err)
		}
		b.advance(time.Minute)
		b.wantArrived("a", "1")
	})
}
