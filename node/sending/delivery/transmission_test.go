package delivery

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/patch"
	"github.com/bucket-relay/bucket-relay/spool"
)

// replacing is a fixture whose collectors replace files and accept patches.
type replacing struct {
	*fixture
	size int // of each version

	slowPatch atomic.Bool // the next patch takes ten seconds

	mu       sync.Mutex
	current  map[string][]byte // by collector and name
	arrivals map[string]string // by collector: W for each whole file, and P for each patch
	onPatch  func(link.Offer) error
	wholeErr error // the result of each whole file, if not nil
}

func newReplacing(t *testing.T, mode fsm.Mode, collectors ...string) *replacing {
	b := &replacing{fixture: newFixture(t, to("c"), cluster("c", mode, collectors...)), size: 20 << 10,
		current: map[string][]byte{}, arrivals: map[string]string{}}
	b.versionBytes = 1 << 30
	return b
}

func (b *replacing) start() {
	b.startWith(func(to link.Endpoint) link.Link { return replacingLink{b.net.open(to).(*fakeLink), b} })
}

func (b *replacing) version(n int) []byte {
	p := make([]byte, b.size)
	_, _ = rand.NewChaCha8([32]byte{byte(n / 100)}).Read(p) // versions 1 and 101 have nothing in common
	return fmt.Append(p, n)
}

func (b *replacing) publish(name string, n int) {
	b.t.Helper()
	if err := os.WriteFile(filepath.Join(b.dir, name), b.version(n), 0o644); err != nil {
		b.t.Fatal(err)
	}
	b.ob.Rescan()
	b.advance(3 * time.Second)
}

func (b *replacing) change(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

// want checks how a collector has received its files, and which version of "prices" it has.
func (b *replacing) want(collector, arrivals string, n int) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if got, same := b.arrivals[collector], bytes.Equal(b.current[collector+"/prices"], b.version(n)); got != arrivals || !same {
		b.t.Fatalf("%s has received %s, want %s; it has version %d: %t\n%s", collector, got, arrivals, n, same, b.dump())
	}
}

type replacingLink struct {
	*fakeLink
	b *replacing
}

func (l replacingLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	offers, how := slices.Clone(offers), "W"
	if offers[0].Patch != nil {
		content, err := l.apply(offers[0])
		if err != nil {
			return []spool.Result{{Err: err}}
		}
		offers[0].Body, how = bytes.NewReader(content), "P"
	}
	var err error
	if l.b.change(func() { err = l.b.wholeErr }); err != nil && how == "W" {
		return []spool.Result{{Err: err}}
	}
	results := l.fakeLink.Send(ctx, offers)
	for i, o := range offers {
		if r := &results[i]; r.Err == nil {
			content, _ := io.ReadAll(io.NewSectionReader(o.Body, 0, o.Size)) // the fakeLink has verified it
			r.Receipt.SHA256, r.Receipt.WantsPatches = sha256.Sum256(content), true
			l.b.change(func() { l.b.current[l.id+"/"+o.Name], l.b.arrivals[l.id] = content, l.b.arrivals[l.id]+how })
		}
	}
	return results
}

func (l replacingLink) apply(o link.Offer) ([]byte, error) {
	if l.b.slowPatch.Swap(false) {
		time.Sleep(10 * time.Second)
	}
	l.b.mu.Lock()
	defer l.b.mu.Unlock()
	if l.b.onPatch != nil {
		if err := l.b.onPatch(o); err != nil {
			return nil, err
		}
	}
	base := bytes.NewReader(l.b.current[l.id+"/"+o.Name])
	r, err := patch.NewReader(io.NewSectionReader(o.Body, 0, o.Patch.Size), patch.File{ReaderAt: base, Size: base.Size(), Digest: o.Patch.Base},
		o.Patch.Proof, patch.Target{Size: o.Size, Digest: *o.Digest})
	if err != nil {
		return nil, failWith(link.Transient, link.CodePatchRejected)
	}
	return io.ReadAll(r)
}

func TestBroadcastComputesOnePatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sites := numbered("site", 200)
		b := newReplacing(t, fsm.ModeAll, sites...)
		b.start()
		for i, n := range []int{1, 2, 101} { // the last version is examined once too, and is then sent whole
			b.publish("prices", n)
			if got, kept := b.up.patcher.computed.Load(), b.ob.Versions().Usage(); got != uint64(i) || kept.Bytes != int64(len(b.version(n))) {
				t.Fatalf("after version %d: %d patches were computed, and the cache has %+v", n, got, kept)
			}
		}
		for _, site := range sites {
			b.want(site, "WPW", 101)
		}
		if got := b.up.Totals(); got.Patched != 200 || got.SavedBytes < 200*uint64(b.size-100) || got.SavedBytes > 200*uint64(b.size) {
			t.Errorf("%d patches have saved %d bytes", got.Patched, got.SavedBytes)
		}
	})
}

func TestOfflineSiteCatchesUpWithPatches(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		for _, size := range []int{20 << 10, 300 << 10} {
			t.Run(fmt.Sprint(ordered, size), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newReplacing(t, fsm.ModeAll, "online", "offline")
					b.ordered, b.size = ordered, size
					b.start()
					b.publish("prices", 0)
					b.stop()
					down := b.unreachable("offline")
					b.start()
					for day := 1; day <= 7; day++ {
						b.publish("prices", day)
					}
					b.want("offline", "W", 0)
					down.Store(false)
					b.advance(time.Minute)
					b.want("online", "WPPPPPPP", 7)
					b.want("offline", "WPPPPPPP", 7)
					b.wantEmpty()
				})
			})
		}
	}
}

func TestSmallFileIsSentWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newReplacing(t, fsm.ModeAll, "a")
		b.size = minPatchedSize / 2
		b.start()
		b.publish("prices", 1)
		b.publish("prices", 2)
		b.want("a", "WW", 2)
	})
}

func TestVersionWaitsForThePatchOfItsBase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newReplacing(t, fsm.ModeAll, "a")
		b.start()
		b.publish("prices", 1)
		b.slowPatch.Store(true)
		b.publish("prices", 2)
		b.publish("prices", 3)
		b.advance(time.Minute)
		b.want("a", "WPP", 3)
	})
}

func TestUnusableBaseCostsOnlyBytes(t *testing.T) {
	cached := func(b *replacing) string {
		return filepath.Join(b.dir, ".relay", "versions", fmt.Sprintf("v1-%x", sha256.Sum256(b.version(1))))
	}
	for name, harm := range map[string]func(*replacing) error{
		"edited at the collector": func(b *replacing) error { b.change(func() { b.current["a/prices"][0]++ }); return nil },
		"damaged in the cache":    func(b *replacing) error { return os.WriteFile(cached(b), b.version(9), 0o600) },
		"truncated in the cache":  func(b *replacing) error { return os.Truncate(cached(b), 5) },
		"cache removed":           func(b *replacing) error { return os.RemoveAll(filepath.Dir(cached(b))) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newReplacing(t, fsm.ModeAll, "a")
				b.start()
				b.publish("prices", 1)
				if err := errors.Join(harm(b), b.ob.CheckLocation()); err != nil {
					t.Fatal(err)
				}
				b.publish("prices", 2)
				b.publish("prices", 3)
				b.want("a", "WWP", 3)
				if got := b.up.Totals(); len(got.Failures) > 0 || got.DeadLetters > 0 {
					t.Errorf("the totals are %+v", got)
				}
			})
		})
	}
}

func TestPatchIsGivenUpOnlyWithoutProgress(t *testing.T) {
	for want, step := range map[string]int64{"WW": 0, "WP": 1} {
		synctest.Test(t, func(t *testing.T) {
			b := newReplacing(t, fsm.ModeAll, "a")
			attempts := int64(0)
			b.onPatch = func(o link.Offer) error {
				if attempts++; attempts > 3*maxPatchStalls {
					return nil
				}
				_, err := o.Patch.Locate(attempts * step)
				return errors.Join(err, failWith(link.Unknown, link.CodeCut))
			}
			b.start()
			b.publish("prices", 1)
			b.publish("prices", 2)
			b.advance(20 * time.Minute)
			b.want("a", want, 2)
		})
	}
}

func TestFailedPatchKeepsTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newReplacing(t, fsm.ModeAll, "a")
		b.ordered = true
		b.onPatch = func(link.Offer) error { b.onPatch = nil; return failWith(link.Unknown, link.CodeUnderWay) }
		b.start()
		b.publish("prices", 1)
		down := b.unreachable("a")
		for name := range strings.FieldsSeq("trial before prices after") {
			b.publish(name, 2)
		}
		down.Store(false)
		b.advance(time.Minute)
		b.want("a", "WWWPW", 2)
	})
}

// The first try of the patch may have been published. Another collector must not get the file unflagged.
func TestWholeFileDoesNotHideTheDoubtOfItsPatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newReplacing(t, fsm.ModeOne, "a")
		b.onPatch = func(link.Offer) error { return failWith(link.Unknown, link.CodePatchRejected) }
		b.start()
		b.publish("prices", 1)
		b.unreachable("a")
		b.publish("prices", 2)
		b.routes(to("c"), failingOver("c", fsm.ModeOne, "a", "b"))
		b.advance(2 * fsm.DefaultFailoverAfter)
		if got := b.net.offersTo("b"); len(got) != 1 || !got[0].dup {
			t.Errorf("the other collector was offered %+v, want one possible duplicate", got)
		}
	})
}

func TestBadLinkKeepsThePatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newReplacing(t, fsm.ModeAll, "a")
		b.onPatch = func(link.Offer) error { return b.wholeErr }
		b.start()
		b.publish("prices", 1)
		b.change(func() { b.wholeErr = failWith(link.Unknown, link.CodeCut) })
		b.publish("prices", 2)
		b.advance(20 * time.Minute)
		b.change(func() { b.wholeErr = nil })
		b.advance(20 * time.Minute)
		b.want("a", "WP", 2)
	})
}

func TestFailingPatchCannotBlockTheWholeFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newReplacing(t, fsm.ModeAll, "a")
		b.onPatch = func(link.Offer) error {
			b.wholeErr = failWith(link.Unknown, link.CodeUnderWay)
			time.AfterFunc(time.Millisecond, func() { b.change(func() { b.wholeErr = nil }) })
			return failWith(link.Unknown, link.CodeCut)
		}
		b.start()
		b.publish("prices", 1)
		b.publish("prices", 2)
		b.advance(20 * time.Minute)
		b.want("a", "WW", 2)
	})
}

func TestBroadcastHashesEachVersionOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newReplacing(t, fsm.ModeAll, "a", "b", "c", "d", "e")
		b.size = 300 << 10
		b.start()
		b.publish("prices", 1)
		b.publish("prices", 2)
		b.want("e", "WP", 2)
		if got := b.up.reader.hashed.Load(); got != 2 {
			t.Errorf("two versions were hashed %d times", got)
		}
	})
}
