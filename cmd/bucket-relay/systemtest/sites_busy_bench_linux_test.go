package systemtest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	spoolinbox "github.com/bucket-relay/bucket-relay/spool/inbox"
)

// BenchmarkBusyFleet is BenchmarkFleet with sites that send and receive files of 1 KiB. Each site has a real
// inbox, and sends its files as one batch. All connections are compressed, as they are between distant nodes.
// Run it with -benchtime 1x. 1,000 sites need an open-file limit of 20,000.
func BenchmarkBusyFleet(b *testing.B) {
	const broadcasts, filesPerSite, burst = 5, 20, 100
	for _, count := range []int{100, 1000} {
		b.Run(fmt.Sprint("sites=", count), func(b *testing.B) {
			f := startBusyFleet(b, count)
			pid := f.hub.cmd.Process.Pid
			reportCPU := func(unit string, filesPerSite int, work func()) {
				before := costOf(b, pid).cpu
				work()
				defer func() {
					b.Logf("after %s: %v of CPU, peak %.0f MiB", unit, costOf(b, pid).cpu-before, procValue(b, pid, "status", "VmHWM:")/1024)
				}()
				b.ReportMetric(float64((costOf(b, pid).cpu-before).Microseconds())/float64(count*filesPerSite), unit)
			}
			f.broadcast(1) // opens the connections
			reportCPU("µs/broadcast-delivery", broadcasts, func() {
				for range broadcasts {
					f.broadcast(1)
				}
			})
			reportCPU("µs/received-file", filesPerSite, func() { f.sendFromAll(filesPerSite) })
			b.ReportMetric(procValue(b, pid, "status", "VmHWM:")/1024, "peak-MiB-before-burst")
			reportCPU("µs/burst-delivery", burst, func() { f.broadcast(burst) })
			b.ReportMetric(procValue(b, pid, "status", "VmHWM:")/1024, "peak-MiB")
			b.ReportMetric(procValue(b, pid, "status", "Threads:"), "threads")
			b.ReportMetric(f.hub.ownMetric("process_open_fds"), "descriptors")
			b.ReportMetric(f.hub.ownMetric("go_memstats_next_gc_bytes")/(1<<20), "heap-goal-MiB")
			b.ReportMetric(f.hub.ownMetric("go_memstats_stack_inuse_bytes")/(1<<20), "stack-MiB")
			b.ReportMetric(f.historyBytes()/float64(count*(f.broadcasts+filesPerSite)), "history-B/file")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// TestBusyFleetRelaysBothWays keeps the benchmark working.
func TestBusyFleetRelaysBothWays(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := startBusyFleet(t, 2)
	f.broadcast(2)
	f.sendFromAll(2)
}

// busyFleet is a member that broadcasts to its sites and collects from them.
type busyFleet struct {
	*simulatedFleet
	senders          []*transfer.Client // one for each site
	broadcasts, sent int                // files so far: to each site, and from each site
}

func startBusyFleet(t testing.TB, count int) *busyFleet {
	t.Helper()
	f := &busyFleet{simulatedFleet: startFleet(t, count)}
	f.hub.http = withLocalToken(f.hub)
	f.hub.mustChange("clusters", "set", "shops", "--mode", "all")
	for _, s := range f.sites {
		s.serveInbox()
		f.senders = append(f.senders, s.newSender())
	}
	return f
}

// serveInbox opens the site's inbox behind its tunnel until the test ends.
func (s *simulatedSite) serveInbox() {
	s.t.Helper()
	c, log := s.cfg.Collectors[0], slog.New(slog.DiscardHandler)
	in, err := spoolinbox.Open(s.t.Context(), spoolinbox.Config{Dir: c.Spool, ReserveBytes: -1})
	if err != nil {
		s.t.Fatal(err)
	}
	server := access.NewServer(s.t.Context(), transfer.NewCollector(transfer.CollectorConfig{
		ID: string(c.ID), Cluster: string(c.Cluster), Network: s.networkID, Inbox: func() transfer.Inbox { return in }, Logger: log,
	}), log)
	secured := s.access.Guard().ListenAll(s.endpoints.Listen(string(c.ID)))
	server.Start(compress.NewListener(transfer.Listener{Listener: secured}, compress.DefaultLimit, log), func(error) {}) // this listener cannot fail
	s.t.Cleanup(func() {
		if err := errors.Join(server.Close(context.Background()), in.Close()); err != nil {
			s.t.Error(err)
		}
	})
}

// newSender returns a client that sends through the member's gateway.
func (s *simulatedSite) newSender() *transfer.Client {
	out := s.access.Outgoing()
	out.Route = (&tunnel.Dialer{Servers: s.cfg.Network.Servers, Access: out, Always: true}).Dial
	client := transfer.NewClient(transfer.ClientConfig{Access: out, Compress: compress.Always})
	s.t.Cleanup(client.Close)
	return client
}

// broadcast puts files into the member's outbox, and waits until every site has them.
func (f *busyFleet) broadcast(files int) {
	f.t.Helper()
	partial := filepath.Join(f.hub.w.dir, "partial")
	for range files {
		f.broadcasts++
		f.hub.w.writeFile(partial, string(randomDigits()))
		if err := os.Rename(partial, filepath.Join(f.hub.outboxes[0].dir, fmt.Sprintf("prices-%d.csv", f.broadcasts))); err != nil {
			f.t.Fatal(err)
		}
	}
	for _, s := range f.sites {
		nodetest.Within(f.t, waitLimit, "the files at "+s.cfg.Name, func() (bool, string) {
			names, err := filepath.Glob(filepath.Join(s.cfg.Collectors[0].Spool, "*.csv"))
			return len(names) == f.broadcasts, fmt.Sprint(len(names), err)
		})
	}
}

// sendFromAll lets all sites send a batch at once, and waits for the receipts.
func (f *busyFleet) sendFromAll(files int) {
	f.t.Helper()
	centre := f.hub.awaitCollector("centre")
	to := link.Endpoint{Address: net.JoinHostPort(centre.Address, strconv.Itoa(centre.Port))}
	var all errgroup.Group
	for i, sender := range f.senders {
		var offers []link.Offer
		for n := range files {
			name, content := fmt.Sprintf("shop-%d-%d.csv", i, f.sent+n), randomDigits()
			o := link.Offer{Cluster: "centre", Body: bytes.NewReader(content)}
			o.Key, o.Name, o.Size, o.Digest = name, name, int64(len(content)), new(spool.Digest(sha256.Sum256(content)))
			offers = append(offers, o)
		}
		all.Go(func() error { return putWithRetries(f.t.Context(), sender, to, offers) })
	}
	if err := all.Wait(); err != nil {
		f.t.Fatal(err)
	}
	f.sent += files
}

// putWithRetries repeats a batch until all files have receipts, because an overloaded member may time out.
func putWithRetries(ctx context.Context, sender *transfer.Client, to link.Endpoint, offers []link.Offer) error {
	for deadline := time.Now().Add(waitLimit); ; {
		results, err := sender.PutBatch(ctx, to, offers)
		for _, r := range results {
			err = cmp.Or(err, r.Err)
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
		<-time.After(time.Second)
	}
}

// randomDigits returns 1 KiB of text that compresses like a CSV file.
func randomDigits() (text []byte) {
	for range 128 {
		text = fmt.Appendf(text, "%07d\n", rand.IntN(1e7))
	}
	return text
}

// historyBytes returns the size of the member's history.
func (f *busyFleet) historyBytes() (total float64) {
	f.t.Helper()
	entries, err := os.ReadDir(filepath.Join(f.hub.dataDir(), datadir.HistoryDir))
	if err != nil {
		f.t.Fatal(err)
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			total += float64(info.Size())
		}
	}
	return total
}
