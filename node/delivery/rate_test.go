package delivery

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

// readingSender reads what it is given, as a collector without any limit takes it.
type readingSender struct{ Sender }

func (readingSender) Put(_ context.Context, _ transfer.Peer, o transfer.Offer) (transfer.Receipt, error) {
	n, err := io.Copy(io.Discard, io.NewSectionReader(o.Body, 0, o.Size))
	return transfer.Receipt{Size: n}, err
}

func (s readingSender) PutBatch(ctx context.Context, to transfer.Peer, os []transfer.Offer) ([]transfer.Result, error) {
	results := make([]transfer.Result, len(os))
	for i, o := range os {
		results[i].Receipt, results[i].Err = s.Put(ctx, to, o)
	}
	return results, nil
}

// settlingSender records the watermarks that it is asked to send.
type settlingSender struct {
	Sender
	marks []spool.Mark
}

func (s *settlingSender) Settle(_ context.Context, _ transfer.Peer, _ spool.SpoolID, marks []spool.Mark) error {
	s.marks = marks
	return nil
}

func TestRatedSenderForwardsFinalWatermarks(t *testing.T) {
	inner := &settlingSender{}
	var rated settler = NewRated(inner, 1000)
	if err := rated.Settle(t.Context(), transfer.Peer{}, spool.SpoolID{}, []spool.Mark{{Epoch: 1, Seq: 2}}); err != nil || len(inner.marks) != 1 {
		t.Errorf("forwarded %v, error %v", inner.marks, err)
	}
}

func TestARateIsForAllRequestsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, size = 1e6, 1e6
		r := NewRated(readingSender{}, perSecond)
		offer := transfer.Offer{Arrival: spool.Arrival{Size: size}, Body: bytes.NewReader(make([]byte, size))}
		began := time.Now()
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if got, err := r.Put(t.Context(), transfer.Peer{}, offer); err != nil || got.Size != size {
					t.Errorf("%d bytes, %v", got.Size, err)
				}
			})
			wg.Go(func() {
				if got, err := r.PutBatch(t.Context(), transfer.Peer{}, []transfer.Offer{offer}); err != nil || got[0].Err != nil {
					t.Error(err, got)
				}
			})
		}
		time.Sleep(time.Second)
		if !r.Holds() {
			t.Error("it holds nothing back")
		}
		wg.Wait()
		if took := time.Since(began); took < 9*time.Second || took > 11*time.Second {
			t.Errorf("10 MB at 1 MB/s took %s", took)
		}
		if time.Sleep(time.Second); r.Holds() {
			t.Error("it holds something back when nothing is sent")
		}
	})
}

func TestASlowRateHasFewRequests(t *testing.T) {
	for perSecond, want := range map[int64]int{100e3: 1, 10e6: 19, 1e9: 30} {
		if got := RatedConns(perSecond, 30); got != want {
			t.Errorf("%d bytes/s: %d requests, want %d", perSecond, got, want)
		}
	}
}
