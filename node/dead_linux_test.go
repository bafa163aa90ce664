package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// nodeWithDeadLetters opens a node whose outbox has the given number of dead letters for each
// collector. The collectors' dead letters have the same ids, as those of shared files do.
func nodeWithDeadLetters(t *testing.T, files int, collectors ...string) *Node {
	t.Helper()
	dir := disktest.MemDir(t)
	cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
	relay := filepath.Join(dir, "out", ".relay")
	for _, collector := range collectors {
		dead := filepath.Join(relay, "dead", "c@"+collector)
		if err := os.MkdirAll(dead, 0o750); err != nil {
			t.Fatal(err)
		}
		why := fmt.Appendf(nil, `{"code": "test", "cluster": "c", "collector": %q}`, collector)
		for i := range files {
			id := fmt.Sprintf("%016x.%x", 1, 1<<42+2*int64(i))
			err := errors.Join( // empty files, so that recording their digests causes no reads
				os.WriteFile(filepath.Join(dead, fmt.Sprintf("%s.f%d", id, i)), nil, 0o640),
				os.WriteFile(filepath.Join(dead, fmt.Sprintf("%s-why.f%d", id, i)), why, 0o640))
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	nodetest.MustWrite(t, filepath.Join(relay, "spool-id"), spool.NewSpoolID().String()+"\n")
	return mustOpen(t, cfg)
}

// readCalls returns the number of read system calls of this process.
func readCalls(t *testing.T) (calls int) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skip(err)
	}
	if _, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d", new(int), new(int), &calls); err != nil {
		t.Fatal(err)
	}
	return calls
}

// The test is not parallel, because it counts the reads of the whole process.
func TestOneDeadLetterIsHandledWithoutReadingAll(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		const files = 2000
		n := nodeWithDeadLetters(t, files, "x")
		before := readCalls(t)
		page, err := clientOf(t, n).ListDead(t.Context(), httpapi.DeadFilter{}, "", 2)
		if err != nil || len(page.Dead) != 2 || page.Total != files || page.Dead[0].Code != "test" {
			t.Fatalf("first page: %+v, %v", page, err)
		}
		for f, total := range map[*httpapi.DeadFilter]int{{Name: "f7"}: 1, {Collector: "y"}: 0} {
			if list, err := clientOf(t, n).ListDead(t.Context(), *f, "", 10); err != nil || list.Total != total {
				t.Errorf("%+v: %+v, %v", f, list, err)
			}
		}
		if done, err := clientOf(t, n).RetryDeadAll(t.Context(), httpapi.DeadFilter{IDs: []string{page.Dead[0].ID}}); err != nil || done.Files != 1 {
			t.Errorf("retry: %+v, %v", done, err)
		}
		if done, err := clientOf(t, n).RemoveDeadAll(t.Context(), httpapi.DeadFilter{IDs: []string{page.Dead[1].ID}}); err != nil || done.Files != 1 {
			t.Errorf("remove: %+v, %v", done, err)
		}
		if reads := readCalls(t) - before; reads >= files {
			t.Errorf("%d reads with %d dead letters", reads, files)
		}
	})
}

func TestPagesListEachDeadLetterOnce(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const files = 20
		n := nodeWithDeadLetters(t, files, "x", "y")
		for _, f := range []httpapi.DeadFilter{{}, {Code: "test"}} {
			for _, limit := range []int{2, 3, 7, 2 * files, 100} {
				var names []string
				for after, more := "", true; more; {
					page, err := clientOf(t, n).ListDead(t.Context(), f, after, limit)
					if err != nil || len(page.Dead) > limit || after == "" && page.Total != 2*files {
						t.Fatalf("%+v, limit %d: %+v, %v", f, limit, page, err)
					}
					for _, d := range page.Dead {
						names = append(names, d.Name)
					}
					after, more = page.Next, page.More
				}
				var want []string
				for i := range 2 * files {
					want = append(want, fmt.Sprint("f", i/2))
				}
				if !slices.Equal(names, want) {
					t.Errorf("%+v, limit %d: %v", f, limit, names)
				}
			}
		}
	})
}
