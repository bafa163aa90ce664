package copydir

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// rejectBelow delivers files until none follows, except that the files below a directory become dead letters. It returns
// the delivered names.
func (r *rig) rejectBelow(target, dir string) (delivered []string) {
	q, err := r.box.Queue(target)
	r.must(err)
	for {
		items, err := q.Dequeue(r.t.Context(), 1000)
		r.must(err)
		if len(items) == 0 {
			return delivered
		}
		for _, it := range items {
			if strings.HasPrefix(it.Name, dir+"/") {
				_, err = q.DeadLetter(r.t.Context(), []outbox.Item{it}, []outbox.Reason{{Code: "unwritable", Obstacle: dir}})
			} else {
				delivered = append(delivered, it.Name)
				_, err = q.Finish(r.t.Context(), []outbox.Item{it})
			}
			r.must(err)
		}
		r.settle()
	}
}

func (r *rig) retryDead() {
	_, err := r.box.DeadLetters().Retry(r.t.Context(), outbox.AllDead, func(outbox.Dead) bool { return true })
	r.must(err)
	r.settle()
}

func filesBelow(dir string, n int) (files []string) {
	for i := range n {
		files = append(files, fmt.Sprintf("%s/%d=1", dir, i))
	}
	return files
}

func TestUnwritableDirectoryDoesNotFillTheBuffer(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		photos := filesBelow("photos/2026", 30)
		r.write(photos...)
		r.startWithBuffer(4)
		r.rejectBelow(first, "photos")
		r.write("order=1", "photos/late=1")
		r.scan()
		if got := r.rejectBelow(first, "photos"); !slices.Equal(got, []string{"order"}) {
			t.Fatalf("got %q; status %+v", got, r.Status())
		}
		photos = append(photos, "photos/late=1")
		r.want(second, append(photos, "order=1")...)
		r.wantReason("photos/late", "cannot write")

		head := r.ledger.Head()
		r.scan()
		r.start()
		// The first dead letter is less than half a buffer. The copier may fill its place before the second exists.
		if dead := r.box.Stats().Dead; dead < 4 || dead > 5 || r.ledger.Head() != head {
			t.Errorf("got %d dead letters and %d new entries, want 4 or 5 and none", dead, r.ledger.Head()-head)
		}
		r.wantStatus("one delivered file", func(s Status) bool { return s.Account.Delivered.Files == 1 })

		r.retryDead()
		r.want(first, photos...)
		r.want(second)
		r.wantStatus("all files delivered", func(s Status) bool { return s.Account.Delivered.Files == len(photos)+1 })
	})
}

// Each file fills a buffer, or exceeds all the space for such dead letters.
func TestDeadLettersOfManyUnwritableDirectoriesAreBounded(t *testing.T) {
	for _, size := range []int{1, 2 * spareBuffers * minCost} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			run(t, func(r *rig) {
				r.startWithBuffer(1)
				for i := range 2 * spareBuffers {
					dir := fmt.Sprint("d", i)
					r.write(dir + "/file=" + strings.Repeat("x", size))
					r.scan()
					r.rejectBelow(first, dir)
				}
				if dead := r.box.Stats().Dead; dead != spareBuffers+1 {
					t.Errorf("got %d dead letters", dead)
				}
			})
		})
	}
}

func TestLargeFileInAnUnwritableDirectoryStopsNoOthers(t *testing.T) {
	run(t, func(r *rig) {
		r.write("videos/large=" + strings.Repeat("x", 2*spareBuffers*minCost))
		r.startWithBuffer(1)
		r.rejectBelow(first, "videos")
		r.write("order=1")
		r.scan()
		r.want(first, "order=1")
	})
}

// The marker and its data are both owed, and may be found again in any order.
func TestMarkerWaitsForFilesInAnUnwritableDirectory(t *testing.T) {
	run(t, func(r *rig) {
		r.write("runs/old=1")
		r.startWithMarkers(2)
		r.rejectBelow(first, "runs")
		r.write("runs/new/data=1")
		r.scan()
		r.write("runs/new/DONE=")
		r.scan()
		r.want(first)
		r.retryDead()
		var got []string
		for files := r.take(first); len(files) > 0; files = r.take(first) {
			if slices.Contains(files, "runs/new/DONE=") && !slices.Contains(got, "runs/new/data=1") {
				t.Fatalf("the marker has overtaken its data: %q, then %q", got, files)
			}
			got = append(got, files...)
			r.settle()
		}
		if len(got) != 3 {
			t.Errorf("got %q", got)
		}
	})
}

// The marker is copied before the unwritable directory is known, and no dead letter is in its directory.
func TestWithheldMarkerWaitsForOwedFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.write("runs/1=1", "runs/2=1")
		r.startWithMarkers(4)
		q, err := r.box.Queue(first)
		r.must(err)
		inFlight, err := q.Dequeue(r.t.Context(), 2)
		r.must(err)
		r.write("runs/new/a=1", "runs/new/DONE=")
		r.scan()
		_, err = q.DeadLetter(r.t.Context(), inFlight, []outbox.Reason{{Obstacle: "runs"}, {Obstacle: "runs"}})
		r.must(err)
		r.write("runs/new/b=1")
		r.scan()
		r.want(first, "runs/new/a=1")
		r.retryDead()
		r.wantNext(first, "runs/1=1", "runs/2=1", "runs/new/b=1")
		r.want(first, "runs/new/DONE=")
	})
}
