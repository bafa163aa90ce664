//go:build linux

package pool

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const (
	clientPort = 24222
	routePort  = 26222

	// Each of these names a stream, its subject and its consumer.
	workQueue   = "work"
	resultQueue = "results"

	// requestTimeout is short, so that a client soon repeats a request that a lost leader has dropped.
	requestTimeout = time.Second

	prefetched = 16 // messages that a worker of a chain holds
)

// natsTool is a JetStream cluster with two work queues, which have file storage and three replicas.
type natsTool struct {
	program string
	sender  natsClient
}

// startServers starts the cluster with the given configuration, and creates the queues.
func (n *natsTool) startServers(machines []*machine, config string, queues ...string) (err error) {
	for _, m := range machines {
		if err := m.Write("nats.conf", config); err != nil {
			return err
		}
		m.Serve(m.name, m.Command(harness.Loopback, n.program, "--config", "nats.conf", "--store_dir", m.Dir, "--name", m.name,
			"--addr", m.ip, "--port", strconv.Itoa(clientPort), "--cluster_name", "pool",
			"--cluster", "nats://"+m.address(routePort), "--routes", addressList(machines, "nats://", routePort)))
	}
	n.sender, err = connect(machines[0].Workspace, machines[0])
	if err != nil {
		return err
	}
	for _, queue := range queues {
		if err := retry(n.sender.Workspace, func() error { return n.sender.createQueue(queue) }); err != nil {
			return err
		}
	}
	return nil
}

func (n *natsTool) start(machines []*machine, results string) error {
	if err := n.startServers(machines, "jetstream {}\n", workQueue, resultQueue); err != nil {
		return err
	}
	n.sender.Go(func() error {
		return n.sender.consumeLoop(resultQueue, func(result []byte) error {
			return os.WriteFile(filepath.Join(results, strings.TrimSpace(string(result))), result, 0o600)
		})
	})
	return nil
}

func (n *natsTool) startWorker(m *machine, command []string) error {
	c, err := connect(m.worker, m)
	if err != nil {
		return err
	}
	c.Go(func() error { return c.consumeLoop(workQueue, c.runner(command, resultQueue)) })
	return nil
}

func (n *natsTool) startChain(machines []*machine, archive string) error {
	if err := n.startServers(machines, "jetstream { sync_interval: always }\n", chainQueues...); err != nil {
		return err
	}
	for i, queue := range chainQueues[:len(chainQueues)-1] {
		for _, m := range machines[1:] {
			c, err := connect(m.Workspace, m)
			if err != nil {
				return err
			}
			c.Go(func() error { return c.prefetchLoop(queue, c.runner([]string{"cat"}, chainQueues[i+1])) })
		}
	}
	n.sender.Go(func() error {
		return n.sender.prefetchLoop(resultQueue, func(result []byte) error {
			return storeDurably(filepath.Join(archive, strings.TrimSpace(string(result))), result)
		})
	})
	return nil
}

// submitAll does not wait for each confirmation, so that the servers can store several jobs at once.
func (n *natsTool) submitAll(jobs []string) error {
	for _, job := range jobs {
		if _, err := n.sender.js.PublishAsync(workQueue, []byte(job+"\n"), jetstream.WithMsgID(job)); err != nil {
			return err
		}
	}
	return nil
}

func (n *natsTool) submit(job string) error { return n.sender.publish(workQueue, job) }

// natsClient is a connection to a machine's server, which ends with its workspace.
type natsClient struct {
	*harness.Workspace
	js jetstream.JetStream
}

func connect(w *harness.Workspace, m *machine) (natsClient, error) {
	if err := m.AwaitListener(harness.Loopback, m.address(clientPort)); err != nil {
		return natsClient{}, err
	}
	conn, err := nats.Connect(m.address(clientPort), nats.Timeout(timeLimit))
	if err != nil {
		return natsClient{}, err
	}
	context.AfterFunc(w.Context, conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(requestTimeout))
	return natsClient{w, js}, err
}

func (c natsClient) createQueue(name string) error {
	stream, err := c.js.CreateStream(c.Context, jetstream.StreamConfig{Name: name, Retention: jetstream.WorkQueuePolicy, Replicas: 3})
	if err != nil {
		return err
	}
	_, err = stream.CreateConsumer(c.Context, jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy})
	return err
}

// publish stores a line in a queue. The line is also the message id, so a repeated request adds no message.
func (c natsClient) publish(queue, line string) error {
	return retry(c.Workspace, func() error {
		_, err := c.js.Publish(c.Context, queue, []byte(line+"\n"), jetstream.WithMsgID(line))
		return err
	})
}

// consumeLoop fetches one message at a time, and acknowledges it after handle has succeeded.
func (c natsClient) consumeLoop(queue string, handle func([]byte) error) error {
	consumer, err := c.awaitConsumer(queue)
	if err != nil {
		return err
	}
	for {
		message, err := consumer.Next(jetstream.FetchMaxWait(requestTimeout))
		if err != nil { // the queue is empty, or has no leader
			if err := c.Sleep(pollInterval); err != nil {
				return err
			}
			continue
		}
		if err := handle(message.Data()); err != nil {
			return err
		}
		if err := message.Ack(); err != nil {
			return err
		}
	}
}

// prefetchLoop is like consumeLoop, but keeps some messages at hand, which is faster for short jobs.
func (c natsClient) prefetchLoop(queue string, handle func([]byte) error) error {
	consumer, err := c.awaitConsumer(queue)
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(prefetched))
	if err != nil {
		return err
	}
	defer messages.Stop()
	for {
		message, err := messages.Next(jetstream.NextContext(c.Context))
		if err != nil {
			return err
		}
		if err := handle(message.Data()); err != nil {
			return err
		}
		if err := message.Ack(); err != nil {
			return err
		}
	}
}

func (c natsClient) awaitConsumer(queue string) (consumer jetstream.Consumer, err error) {
	err = retry(c.Workspace, func() (err error) {
		consumer, err = c.js.Consumer(c.Context, queue, queue)
		return err
	})
	return consumer, err
}

// runner returns a handler that runs a command for a job, and stores its output in a queue.
func (c natsClient) runner(command []string, queue string) func(job []byte) error {
	return func(job []byte) error {
		cmd := c.Command(harness.Loopback, command[0], command[1:]...)
		cmd.Stdin = bytes.NewReader(job)
		result, err := c.Output("job", cmd)
		if err != nil {
			return err
		}
		return c.publish(queue, result)
	}
}
