//go:build linux

package local

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	// workers is the number of publishers, and of goroutines that write received files.
	workers = 4
	// batchFiles and batchBytes limit a batch, for publishers and for the consumer.
	// nsqd accepts requests of up to 5 MiB.
	batchFiles, batchBytes = 256, 4 << 20
	// linger is how long the consumer waits for a batch to fill. Without the wait, the
	// batch size would depend on how a client library hands over its messages.
	linger = 250 * time.Millisecond
	// inFlight is the number of unacknowledged messages that a broker may deliver: a
	// batch for each writer, plus the batch that is being filled.
	inFlight = (workers + 1) * batchFiles
)

// message is a file in transit through a broker.
type message struct {
	name string
	data []byte
	done func() error // acknowledges a received message; nil when publishing
}

// broker is the part of an NSQ or NATS client that moves files.
type broker struct {
	// publish returns when the broker has confirmed every message. worker is in [0, workers).
	publish  func(ctx context.Context, worker int, batch []message) error
	received <-chan message
}

// batchSize is the number of files in a full batch.
func (t trial) batchSize() int { return int(min(batchFiles, max(batchBytes/t.bytes, 1))) }

// viaBroker moves all files of a trial through a broker. A source file is removed when the
// broker has confirmed its message. With durable, the consumer syncs each batch before
// it acknowledges the messages.
func (t trial) viaBroker(ctx context.Context, b broker, durable bool) (result, error) {
	begin := time.Now()
	files, err := os.ReadDir(t.source)
	if err != nil {
		return result{}, err
	}
	g, ctx := errgroup.WithContext(ctx)
	size := t.batchSize()
	var next, syncs atomic.Int64
	batches := make(chan []message)
	g.Go(func() error { return collect(ctx, b.received, batches, len(files), size) })
	for worker := range workers {
		g.Go(func() error {
			for {
				end := int(next.Add(int64(size)))
				if end-size >= len(files) {
					return nil
				}
				if err := t.publish(ctx, b, worker, files[end-size:min(end, len(files))]); err != nil {
					return err
				}
			}
		})
		g.Go(func() error {
			for batch := range batches {
				if err := t.store(batch, durable); err != nil {
					return err
				}
				if durable {
					syncs.Add(1)
				}
			}
			return nil
		})
	}
	err = g.Wait()
	return result{took: time.Since(begin), syncs: int(syncs.Load())}, err
}

func (t trial) publish(ctx context.Context, b broker, worker int, files []os.DirEntry) error {
	batch := make([]message, 0, len(files))
	for _, f := range files {
		data, err := os.ReadFile(filepath.Join(t.source, f.Name()))
		if err != nil {
			return err
		}
		batch = append(batch, message{name: f.Name(), data: data})
	}
	if err := b.publish(ctx, worker, batch); err != nil {
		return err
	}
	for _, m := range batch {
		if err := os.Remove(filepath.Join(t.source, m.name)); err != nil {
			return err
		}
	}
	return nil
}

// collect groups total messages into batches of up to size, and then closes batches.
// It does not linger after the last message, which favours the brokers: a real consumer
// cannot know that no more will come.
func collect(ctx context.Context, received <-chan message, batches chan<- []message, total, size int) error {
	defer close(batches)
	for total > 0 {
		batch, err := fill(ctx, received, min(size, total))
		if err != nil {
			return err
		}
		total -= len(batch)
		select {
		case batches <- batch:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// fill returns size messages, or fewer if linger passes after the first.
func fill(ctx context.Context, received <-chan message, size int) (batch []message, err error) {
	var timeout <-chan time.Time
	for len(batch) < size {
		select {
		case m := <-received:
			batch = append(batch, m)
			if timeout == nil {
				timeout = time.After(linger)
			}
		case <-timeout:
			return batch, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return batch, nil
}

// store writes a batch under temporary names and renames the files, so that a reader
// never sees part of a file. With durable, it syncs the data before the renames and the
// directory after them.
func (t trial) store(batch []message, durable bool) error {
	dir, err := os.Open(t.target)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	for _, m := range batch {
		if err := os.WriteFile(filepath.Join(t.target, "."+m.name), m.data, 0o640); err != nil {
			return err
		}
	}
	if durable {
		if err := unix.Syncfs(int(dir.Fd())); err != nil {
			return err
		}
	}
	for _, m := range batch {
		if err := os.Rename(filepath.Join(t.target, "."+m.name), filepath.Join(t.target, m.name)); err != nil {
			return err
		}
	}
	if durable {
		if err := dir.Sync(); err != nil {
			return err
		}
	}
	for _, m := range batch {
		if err := m.done(); err != nil {
			return err
		}
	}
	return nil
}
