package node

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// accountRig is a sender and two inboxes of one cluster, in simulated time.
type accountRig struct {
	*world
	sender   *resident
	inboxes  []*resident
	isCopied bool
	files    map[string]string // the latest content of each file that should arrive
	leftOut  map[string]int    // by kind
}

// newAccountRig takes the key and the further settings of the sender's directory.
func newAccountRig(t *testing.T, key, settings string) *accountRig {
	r := &accountRig{world: newWorld(t, "hub"), isCopied: key == "copy", files: map[string]string{}, leftOut: map[string]int{}}
	const site = "name: %s\ndata_dir: data\nnetwork: { token_file: secret, tunnel: true, servers: [ 'https://hub:10088' ] }\n%s\n"
	add := func(name, scope, role string) *resident {
		token, err := r.members[0].adminClient().NewToken(t.Context(), httpapi.TokenRequest{Site: name, Valid: "720h", Scopes: []string{scope}})
		r.must(err)
		added := r.add(name, token.Text, fmt.Sprintf(site, name, role))
		r.awaitOK(added)
		return added
	}
	for _, name := range []string{"b", "c"} {
		r.inboxes = append(r.inboxes, add(name, "collect:files", "collectors: [ { cluster: files, spool: in, subdirectories: true, on_conflict: replace } ]"))
	}
	r.sender = r.members[0]
	r.sender.stop()
	uploader := fmt.Sprintf("{ %s: out, nexthop: '\"files\"', ignore: 'cache', %s }", key, settings)
	text := regexp.MustCompile(`uploaders: .*`).ReplaceAllLiteralString(fmt.Sprintf(worldMember, "hub", `"hub:10090"`, 1), "uploaders: [ "+uploader+" ]")
	nodetest.MustWrite(t, filepath.Join(r.sender.dir, "relay.yaml"), text)
	r.sender.start()
	r.awaitOK(r.sender)
	return r
}

// path creates the parents of an entry.
func (r *accountRig) path(name string) string {
	path := filepath.Join(r.sender.dir, "out", name)
	r.must(os.MkdirAll(filepath.Dir(path), 0o750))
	return path
}

func (r *accountRig) write(name string, size int) {
	r.files[name] = strings.Repeat("x", size)
	nodetest.MustWrite(r.t, r.path(name), r.files[name])
}

func (r *accountRig) outbox() httpapi.Spool { return r.sender.Spools().Spools[0] }

// countArrived counts the files that every inbox has with the given content.
func (r *accountRig) countArrived(files map[string]string) (n int) {
	for name, want := range files {
		lacks := func(in *resident) bool {
			got, err := os.ReadFile(filepath.Join(in.dir, "in", name))
			return err != nil || string(got) != want
		}
		if !slices.ContainsFunc(r.inboxes, lacks) {
			n++
		}
	}
	return n
}

// wait returns the last state within a time. It fails the test if the wait calls a missing file delivered.
func (r *accountRig) wait(limit time.Duration, progress func(httpapi.Waited)) httpapi.Waited {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	awaited := maps.Clone(r.files)
	state, err := r.sender.adminClient().Wait(ctx, httpapi.Wait{}, progress)
	if ctx.Err() == nil {
		r.must(err)
	}
	isDelivered := state.Done && state.Outcome() == httpapi.WaitDelivered
	if n := r.countArrived(awaited); isDelivered && n < len(awaited) {
		r.t.Fatalf("%d of %d files have arrived, but the wait says %+v", n, len(awaited), state)
	}
	return state
}

func (r *accountRig) wantOutcome(want httpapi.WaitOutcome, progress func(httpapi.Waited)) {
	r.t.Helper()
	if state := r.wait(5*time.Minute, progress); state.Outcome() != want {
		r.t.Fatalf("got %+v, want the outcome %s; %+v", state, want, r.outbox())
	}
}

func ignoreProgress(httpapi.Waited) {}

// addEntry adds a random entry, or changes a copied file.
func (r *accountRig) addEntry(random *rand.Rand, serial int) {
	dir := []string{"", "a/", "a/b/"}[random.IntN(3)]
	name := fmt.Sprint(dir, serial)
	leaveOut := func(kind, name string) {
		nodetest.MustWrite(r.t, r.path(name), "x")
		r.leftOut[kind]++
	}
	earlier := slices.Sorted(maps.Keys(r.files))
	switch choice := random.IntN(16); {
	case choice == 0:
		leaveOut("hidden", fmt.Sprint(dir, ".", serial, "/inside"))
	case choice == 1:
		leaveOut("pattern", name+"-cache/inside")
	case choice == 2:
		leaveOut("temporary", name+".part")
	case choice == 3:
		r.path(name + "/absent")
		r.leftOut["empty-directory"]++
	case choice == 4 && r.isCopied:
		r.must(os.Symlink("target", r.path(name)))
		r.leftOut["link"]++
	case choice < 8 && r.isCopied && len(earlier) > 0:
		name = earlier[random.IntN(len(earlier))]
		r.write(name, len(r.files[name])+1)
	default:
		r.write(name, random.IntN(100_000))
	}
}

// checkAccount needs a directory whose changes the node has noticed.
func (r *accountRig) checkAccount() {
	r.t.Helper()
	a := r.outbox().Account
	arrived := r.countArrived(r.files)
	hidesFiles := !a.Counting && a.ToGo+arrived < len(r.files)
	hasWrongSum := r.isCopied && !a.Counting && a.Files() != len(r.files)
	if a.Delivered > arrived || hidesFiles || hasWrongSum {
		r.t.Fatalf("%d of %d files have arrived, but the account is %+v", arrived, len(r.files), *a)
	}
}

func TestAccountAndWaitAgreeWithTheInboxes(t *testing.T) {
	tier.Quick(t, "Copied files")
	t.Parallel()
	for seed := range tier.Sample[uint64](t, 2, 16) {
		simnet.Run(t, fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			key, settings := "spool", "subdirectories: true, rate: 200KB/s, compress: never"
			if seed%2 == 0 {
				key, settings = "copy", settings+", copy_buffer: 1MiB"
			}
			r := newAccountRig(t, key, settings)
			nodetest.MustWrite(t, r.path("a/b/.keep"), "")
			r.leftOut["hidden"]++
			for step := range 15 {
				for i := range random.IntN(12) {
					r.addEntry(random, 100*step+i)
				}
				pause := time.Duration(500+random.IntN(4000)) * time.Millisecond
				switch node := append(r.inboxes, r.sender)[random.IntN(3)]; random.IntN(5) {
				case 0:
					node.stop()
					node.start()
				case 1:
					r.Isolate(r.inboxes[0].name)
				case 2:
					r.Heal()
				default:
					r.wait(3*pause, ignoreProgress)
				}
				synctest.Sleep(pause)
				r.checkAccount()
			}

			r.Heal()
			r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
			r.checkAccount()
			s, leftOut := r.outbox(), map[string]int{}
			for _, l := range s.LeftOut {
				leftOut[l.Kind] += l.Entries
			}
			if !maps.Equal(leftOut, r.leftOut) || s.Account.ToGo+s.Account.Failed > 0 {
				t.Errorf("got %+v and %v, want %v left out", *s.Account, leftOut, r.leftOut)
			}
		})
	}
}

func TestWaitShowsProgressAndIgnoresLaterFiles(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{{"copy", ""}, {"spool", ""}, {"spool", "ordered: true,"}, {"spool", "watch: false, cron_time: '0 0 12 * * *',"}} {
		simnet.Run(t, c[0]+c[1], func(t *testing.T) {
			r := newAccountRig(t, c[0], c[1]+" rate: 200KB/s, compress: never")
			r.write("large", 2_000_000)
			steps := map[int64]bool{}
			var hasEstimate bool
			r.wantOutcome(httpapi.WaitDelivered, func(state httpapi.Waited) {
				a := state.Directories[0].Account
				steps[a.SentBytes] = true
				hasEstimate = hasEstimate || (a.LeftS > 0 && a.ToGoBytes == 2_000_000)
				if len(steps) == 4 && len(r.files) == 1 {
					r.write("later", 8_000_000)
				}
			})
			if n := r.countArrived(r.files); n != 1 || len(steps) < 5 || !hasEstimate {
				t.Errorf("%d files have arrived; the bytes were %v; estimate: %t", n, steps, hasEstimate)
			}
		})
	}
}

func TestWaitFailsForAnEntryThatCannotBeSent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "subdirectories: false")
		r.must(os.Symlink("target", r.path("latest")))
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
		if s := r.outbox(); s.Status != httpapi.StatusOK {
			t.Errorf("a link has caused %+v", s)
		}
		r.write("sub/a", 1)
		r.wantOutcome(httpapi.WaitFailed, ignoreProgress)

		r.must(os.RemoveAll(r.path("")))
		if state := r.wait(20*time.Second, ignoreProgress); state.Done {
			t.Errorf("a missing directory has ended the wait: %+v", state)
		}
	})
}
