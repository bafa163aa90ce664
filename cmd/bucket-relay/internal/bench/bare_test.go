//go:build !windows

package bench

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A bare relay gives a lower bound for the latency of a single file. It has two processes, HTTP and
// the necessary syncs, but no rules, ids, checks, limits, ledger or recovery.

// bareVar makes the test binary run as a node of a bare relay. Its value is one of the sync orders
// below.
const bareVar = "BENCH_TEST_BARE"

const (
	// fileAlone syncs only what a local copy syncs. A power failure may deliver the file twice.
	fileAlone = "file-alone"
	// inOrder syncs the queue, the file, its directory entry and a stand-in for its ledger row, one
	// after the other.
	inOrder = "in-order"
	// atOnce syncs the queue, the file and the ledger row concurrently. It does not sync the
	// directory entry of the staged file, as if that file had been created in advance.
	atOnce = "at-once"
)

// BenchmarkSingleFile measures how much later a file is visible than with a local copy, for the bare
// relays and the real one:
//
//	TMPDIR=/srv/gateway go test -run '^$' -bench SingleFile -benchtime 5x ./cmd/bucket-relay/internal/bench
func BenchmarkSingleFile(b *testing.B) {
	orders, later := []string{fileAlone, atOnce, inOrder, "ours"}, map[string][]float64{}
	for b.Loop() {
		for _, order := range orders {
			row := mustRunBare(b, order, 100)
			later[order] = append(later[order], 1000*(row.Relay.Seconds[0]-row.Limit.Seconds[0]))
		}
	}
	for order, ms := range later {
		slices.Sort(ms)
		b.ReportMetric(ms[len(ms)/2], order+"-ms")
	}
}

func TestBareRelaysDeliver(t *testing.T) {
	for _, order := range []string{fileAlone, atOnce, inOrder} {
		if row := mustRunBare(t, order, 3); row.Relay.Arrived != 3 {
			t.Errorf("%s: %d files arrived, want 3", order, row.Relay.Arrived)
		}
	}
}

func mustRunBare(t testing.TB, order string, files int) Row {
	t.Helper()
	t.Setenv(bareVar, order)
	all := Standard()
	w := all[slices.IndexFunc(all, func(w Workload) bool { return w.Name == Latency })]
	w.Files = files
	report, err := Run(t.Context(), testConfig(t, w))
	if err != nil {
		t.Fatal(err)
	}
	return report.Rows[0]
}

// bare is one node of a bare relay. It moves files between the directories from and to.
type bare struct {
	order    string
	from, to disk.Dir
}

// runBare is runNode for a bare relay. It leaves its resources to be released when the process exits.
func runBare(ctx context.Context, config, order string) error {
	dir, b := filepath.Dir(config), bare{order: order}
	own, err1 := os.ReadFile(config)
	table, err2 := os.ReadFile(filepath.Join(dir, "static.yaml"))
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	collector := "127.0.0.1:" + string(regexp.MustCompile(`port: (\d+)`).FindSubmatch(table)[1])
	if filepath.Base(config) == "collector.yaml" {
		b.to, b.from, err1 = openWithRelay(filepath.Join(dir, "inbox"))
		if err1 == nil {
			err1 = errors.Join(disk.ReplaceFile(b.from, "row", make([]byte, 4096), 0o600), serve(collector, b.collect))
		}
	} else if b.from, b.to, err1 = openWithRelay(filepath.Join(dir, "outbox")); err1 == nil {
		events := intake.New(intake.Config{Watch: true}.Defaults(), b.from, slog.New(slog.DiscardHandler))
		events.Watch()
		go b.uploadLoop(events.Wake(), collector)
	}
	ready := func(http.ResponseWriter, *http.Request) {}
	if err := errors.Join(err1, serve(string(regexp.MustCompile(`http: (\S+)`).FindSubmatch(own)[1]), ready)); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

func openWithRelay(path string) (box, relay disk.Dir, err error) {
	if box, err = disk.Open(path); err == nil {
		relay, err = box.Sub(".relay", true)
	}
	return box, relay, err
}

func serve(addr string, handle http.HandlerFunc) error {
	l, err := net.Listen("tcp", addr)
	if err == nil {
		go func() { _ = http.Serve(l, handle) }()
	}
	return err
}

// uploadLoop sends the files in the order of their names. A failure ends the process, and so the measurement.
func (b bare) uploadLoop(wake <-chan struct{}, collector string) {
	for i := 0; ; i++ {
		for b.from.Rename(nameOf(i), b.to, nameOf(i)) != nil {
			<-wake
		}
		if err := b.upload(nameOf(i), collector); err != nil {
			panic(err)
		}
	}
}

// upload sends a claimed file, followed by its digest. The collector publishes the file only after the
// digest has arrived.
func (b bare) upload(name, collector string) error {
	var claim errgroup.Group
	switch b.order {
	case atOnce:
		claim.Go(b.to.Sync)
	case inOrder:
		if err := b.to.Sync(); err != nil {
			return err
		}
	}
	text, err := disk.ReadSmall(b.to, name, 1<<10)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(text)
	var body io.Reader = bytes.NewReader(append(text, sum[:]...))
	if b.order == atOnce {
		body = io.MultiReader(bytes.NewReader(text), waitFor(claim.Wait), bytes.NewReader(sum[:]))
	}
	req, err := http.NewRequest(http.MethodPut, "http://"+collector+"/"+name, body)
	if err != nil {
		return err
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return errors.Join(err, resp.Body.Close(), b.to.Remove(name), b.to.Sync())
}

// waitFor is an empty reader that blocks until the function returns.
type waitFor func() error

func (w waitFor) Read([]byte) (int, error) {
	if err := w(); err != nil {
		return 0, err
	}
	return 0, io.EOF
}

func (b bare) collect(w http.ResponseWriter, r *http.Request) {
	name, text := r.URL.Path[1:], make([]byte, 1<<10)
	_, err := io.ReadFull(r.Body, text)
	sum := sha256.Sum256(text)
	writeRow := func() error { return overwrite(filepath.Join(b.from.Path(), "row"), sum[:]) }
	var row errgroup.Group
	if b.order == atOnce {
		row.Go(writeRow)
	}
	err = errors.Join(err, disk.CreateFile(b.from, name, text, 0o640), row.Wait())
	if b.order == inOrder {
		err = errors.Join(err, b.from.Sync(), writeRow())
	}
	_, endErr := io.ReadFull(r.Body, sum[:])
	if err := errors.Join(err, endErr, b.from.RenameNew(name, b.to, name), b.to.Sync()); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// overwrite durably writes text at the start of an existing file, without waiting for its timestamps.
func overwrite(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_DSYNC, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}
