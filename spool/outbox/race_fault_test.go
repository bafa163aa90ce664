//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// All queues are emptied while files are claimed and some files are moved. Each file must be delivered once.
func TestQueuesAreEmptiedWhileFilesAreClaimed(t *testing.T) {
	for seed := range 2 {
		m := newSimulation(t, seed)
		m.ready = intake.Rename
		for i := range 300 {
			m.write(fmt.Sprintf("n%03d", i), "all")
		}
		m.must(m.open())
		var wg sync.WaitGroup
		var mu sync.Mutex
		got := map[string]int{}
		done := make(chan struct{})
		serve := func(q *Queue) error {
			for {
				items, err := q.Dequeue(t.Context(), 5)
				if err != nil {
					return err
				}
				if len(items) > 2 {
					moved, _, err := q.Move(t.Context(), items[:1], q)
					if err != nil {
						return err
					}
					q.Return(append(moved, items[1])...)
					items = items[2:]
				}
				for _, it := range items {
					if _, err := read(q, it); err != nil {
						return fmt.Errorf("%s in %s: %w", it.Name, q.name, err)
					}
				}
				if errs, err := q.Finish(t.Context(), items); errors.Join(append(errs, err)...) != nil {
					return errors.Join(append(errs, err)...)
				}
				mu.Lock()
				for _, it := range items {
					got[q.name+"/"+it.Name]++
				}
				mu.Unlock()
				if len(items) > 0 {
					continue
				}
				select {
				case <-q.Wake():
				case <-done:
					return nil
				}
			}
		}
		for _, id := range clusterMembers["all"] {
			q, err := m.o.Queue(QueueName("all", id))
			m.must(err)
			wg.Go(func() {
				if err := serve(q); err != nil {
					t.Error(err)
				}
			})
		}
		const copies = 3 * 300 // in three queues
		toAll := func() []intake.Recipient { return m.recipients([]string{"all"}, "") }
		for deadline := time.Now().Add(time.Minute); ; {
			_, err := m.o.Pick(t.Context(), 20, func(intake.File) intake.File { return intake.File{To: toAll()} })
			m.must(err)
			mu.Lock()
			n := len(got)
			mu.Unlock()
			if n >= copies || t.Failed() {
				break
			}
			if time.Now().After(deadline) {
				t.Errorf("%d of %d copies were delivered, left: %v", n, copies, m.leftovers())
				break
			}
		}
		close(done)
		wg.Wait()
		for what, n := range got {
			if n != 1 {
				t.Errorf("%s was delivered %d times", what, n)
			}
		}
		m.close()
	}
}
