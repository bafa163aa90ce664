//go:build linux

package local

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqio/go-nsq"
)

// nsqTransfer moves the files through nsqd with its default settings. With durable, the consumer syncs.
func nsqTransfer(durable bool) transferFunc {
	return func(ctx context.Context, t trial) (result, error) {
		address, err := freeAddress()
		if err != nil {
			return result{}, err
		}
		data := t.Path("nsqd")
		if err := os.Mkdir(data, 0o750); err != nil {
			return result{}, err
		}
		err = t.startServer(address, filepath.Join(t.bin, "nsqd"), "--data-path", data, "--log-level", "error",
			"--tcp-address", address, "--http-address", "127.0.0.1:0", "--broadcast-address", "127.0.0.1")
		if err != nil {
			return result{}, err
		}

		cfg := nsq.NewConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
		cfg.MaxInFlight = inFlight
		cfg.OutputBufferTimeout = 25 * time.Millisecond // the default delays the last files by 250 ms
		producer, err := nsq.NewProducer(address, cfg)
		if err != nil {
			return result{}, err
		}
		defer producer.Stop()
		consumer, err := nsq.NewConsumer("files", "carry", cfg)
		if err != nil {
			return result{}, err
		}
		defer func() { consumer.Stop(); <-consumer.StopChan }()
		received := make(chan message, cfg.MaxInFlight)
		consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
			m.DisableAutoResponse()
			name, content, _ := bytes.Cut(m.Body, []byte{0})
			received <- message{string(name), content, func() error { m.Finish(); return nil }}
			return nil
		}))
		if err := consumer.ConnectToNSQD(address); err != nil {
			return result{}, err
		}

		return t.viaBroker(ctx, broker{received: received, publish: func(_ context.Context, _ int, batch []message) error {
			bodies := make([][]byte, len(batch))
			for i, m := range batch {
				bodies[i] = append(append([]byte(m.name), 0), m.data...)
			}
			return producer.MultiPublish("files", bodies)
		}}, durable)
	}
}
