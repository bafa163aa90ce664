//go:build linux

package local

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// natsTransfer moves the files through JetStream with file storage and TLS. With syncAlways, the
// server syncs each message before it confirms it. With durable, the consumer syncs.
func natsTransfer(syncAlways, durable bool) transferFunc {
	return func(ctx context.Context, t trial) (result, error) {
		address, err := freeAddress()
		if err != nil {
			return result{}, err
		}
		// On a slow disk, a large file overflows the server's default buffer.
		settings := "max_buffered_size: 1GB"
		if syncAlways {
			settings += ", sync_interval: always"
		}
		config := t.Path("nats.conf")
		text := fmt.Sprintf("listen: %q\njetstream { store_dir: %q, %s }\n", address, t.Path("nats"), settings)
		cert := t.Path("cert.pem")
		key := t.Path("key.pem")
		if err := t.createCertificate(cert, key); err != nil {
			return result{}, err
		}
		text += fmt.Sprintf("tls { cert_file: %q, key_file: %q }\n", cert, key)
		if err := os.WriteFile(config, []byte(text), 0o640); err != nil {
			return result{}, err
		}
		err = t.startServer(address, filepath.Join(t.bin, "nats-server"), "--config", config)
		if err != nil {
			return result{}, err
		}
		conn, err := nats.Connect("tls://"+address, nats.RootCAs(cert))
		if err != nil {
			return result{}, err
		}
		defer conn.Close()
		js, err := jetstream.New(conn)
		if err != nil {
			return result{}, err
		}
		if t.bytes > int64(conn.MaxPayload()) {
			return t.viaObjectStore(ctx, js, durable)
		}
		return t.viaStreams(ctx, js, durable)
	}
}

// createCertificate writes a self-signed certificate for the loopback address, and its private key.
func (t trial) createCertificate(cert, key string) error {
	return t.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=nats",
		"-addext", "subjectAltName=IP:127.0.0.1", "-out", cert, "-keyout", key)
}

// viaStreams sends each file as one message. Each publisher has its own stream,
// because the server writes and syncs the messages of one stream one at a time.
func (t trial) viaStreams(ctx context.Context, js jetstream.JetStream, durable bool) (result, error) {
	received := make(chan message, inFlight)
	for worker := range workers {
		consuming, err := consumeStream(ctx, js, streamOf(worker), received)
		if err != nil {
			return result{}, err
		}
		defer consuming.Stop()
	}
	return t.viaBroker(ctx, broker{received: received, publish: func(ctx context.Context, worker int, batch []message) error {
		return publishToStream(ctx, js, streamOf(worker), batch)
	}}, durable)
}

// streamOf returns the name and the subject of a publisher's stream.
func streamOf(worker int) string { return fmt.Sprint("files", worker) }

// consumeStream creates a stream and forwards its messages to received. The stream has
// the default retention policy and keeps acknowledged messages. A work queue would remove
// them, at the cost of another write for each message.
func consumeStream(ctx context.Context, js jetstream.JetStream, name string, received chan<- message) (jetstream.ConsumeContext, error) {
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}})
	if err != nil {
		return nil, err
	}
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable:       "carry",
		AckPolicy:     jetstream.AckExplicitPolicy,
		MaxAckPending: inFlight,
	})
	if err != nil {
		return nil, err
	}
	return consumer.Consume(func(m jetstream.Msg) {
		select {
		case received <- message{m.Headers().Get("Name"), m.Data(), m.Ack}:
		case <-ctx.Done():
		}
	}, jetstream.PullMaxBytes(2*batchBytes)) // the server disconnects a client that has 64 MiB pending
}

// publishToStream sends a batch without waiting, and then waits for all confirmations.
func publishToStream(ctx context.Context, js jetstream.JetStream, subject string, batch []message) error {
	var confirmations []jetstream.PubAckFuture
	for _, m := range batch {
		f, err := js.PublishMsgAsync(&nats.Msg{Subject: subject, Header: nats.Header{"Name": {m.name}}, Data: m.data})
		if err != nil {
			return err
		}
		confirmations = append(confirmations, f)
	}
	for _, f := range confirmations {
		select {
		case <-f.Ok():
		case err := <-f.Err():
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// viaObjectStore moves files that are too large for a message through the object store,
// which splits them into chunks. An object can be read only when it is complete.
func (t trial) viaObjectStore(ctx context.Context, js jetstream.JetStream, durable bool) (result, error) {
	objects, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files"})
	if err != nil {
		return result{}, err
	}
	files, err := os.ReadDir(t.source)
	if err != nil {
		return result{}, err
	}
	begin := time.Now()
	for _, f := range files {
		source := filepath.Join(t.source, f.Name())
		staged := filepath.Join(t.target, "."+f.Name())
		if err := put(ctx, objects, source); err != nil {
			return result{}, err
		}
		if err := os.Remove(source); err != nil {
			return result{}, err
		}
		if err := objects.GetFile(ctx, source, staged); err != nil {
			return result{}, err
		}
		if durable {
			if err := t.run("sync", staged); err != nil {
				return result{}, err
			}
		}
		if err := os.Rename(staged, filepath.Join(t.target, f.Name())); err != nil {
			return result{}, err
		}
		if durable {
			if err := t.run("sync", t.target); err != nil {
				return result{}, err
			}
		}
		if err := objects.Delete(ctx, source); err != nil {
			return result{}, err
		}
	}
	return result{took: time.Since(begin)}, nil
}

// put stores a file in chunks close to the maximum message size. With the default of
// 128 KiB, the client times out while the server syncs a backlog of thousands of chunks.
func put(ctx context.Context, objects jetstream.ObjectStore, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	_, err = objects.Put(ctx, jetstream.ObjectMeta{Name: path, Opts: &jetstream.ObjectMetaOptions{ChunkSize: 900 << 10}}, f)
	return err
}
