package sendcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/send"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/node/config"
)

const sendHelp = `Send regular files directly to the inboxes of a cluster. The files stay in place,
and a second run sends them again. If delivery must survive a crash of this
machine, use an outbox instead.

` + sendWaitHelp

// sendFlags is the command line of send.
type sendFlags struct {
	to, modeName         string
	timeout, waitTimeout time.Duration
	parallel             int
	wait, alwaysTunnel   bool
}

// NewSend returns the command send.
func NewSend() *cobra.Command {
	var o sendFlags
	cmd := &cobra.Command{
		Use:   "send --to CLUSTER FILE…",
		Short: "Send files directly to a cluster",
		Long:  sendHelp,
		Example: `  echo hello > hello.txt
  sudo bucket-relay send --to files hello.txt
  sudo bucket-relay send --to files --wait --wait-timeout 5m hello.txt`,
		Args: cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringVar(&o.to, "to", "", "destination cluster (required)")
	cli.DurationVar(cmd, &o.timeout, "timeout", time.Minute, "how long to retry an inbox that makes no progress")
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait until the consumers have processed the files (default: only for a pool of workers)")
	cli.DurationVar(cmd, &o.waitTimeout, "wait-timeout", send.MaxWait, "how long to wait after the last upload; at most 23h")
	cmd.Flags().IntVar(&o.parallel, "parallel", 4, "maximum number of uploads at a time; small files share an upload unless this is 1")
	cmd.Flags().StringVar(&o.modeName, "compress", string(compress.Auto), "when to compress: auto (on slow links), never or always")
	cmd.Flags().BoolVar(&o.alwaysTunnel, "tunnel", false, "connect only to the member in --addr, which relays to all inboxes")
	cli.CompleteFlag(cmd, "compress", cli.OneOf("auto", "never", "always"))
	cli.CompleteFlag(cmd, "to", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.NoCompletion(cmd, "timeout", "wait-timeout", "parallel")
	return cli.NodeCommand(cmd, o.run)
}

func (o *sendFlags) run(ctx context.Context, c *cli.Call) error {
	declinesWait := c.Cmd.Flags().Changed("wait") && !o.wait
	switch {
	case o.to == "":
		return cli.Usage(errors.New("--to CLUSTER is required"))
	case o.parallel < 1 || o.parallel > 100:
		return cli.Usage(fmt.Errorf("--parallel %d: want 1 to 100", o.parallel))
	case o.timeout < 0:
		return cli.Usage(fmt.Errorf("--timeout %s is negative", o.timeout))
	case c.Cmd.Flags().Changed("wait-timeout") && declinesWait:
		return cli.Usage(errors.New("--wait-timeout contradicts --wait=false"))
	case o.waitTimeout <= 0 || o.waitTimeout > send.MaxWait:
		return cli.Usage(fmt.Errorf("--wait-timeout %s: want more than 0 and at most 23h, because an inbox remembers a file for only a day", o.waitTimeout))
	}
	mode, err := compress.ParseMode(o.modeName)
	if err != nil {
		return cli.Usage(fmt.Errorf("--compress: %w", err))
	}
	local := localConfig(c.Node.Addr())
	route, err := cli.ProxyRoute(c.Cmd, string(local.Network.Proxy))
	if err != nil {
		return err
	}
	access, err := credentials.ForCollectors(ctx, c.Node, route, o.to, local.Security, o.alwaysTunnel)
	if errors.Is(err, credentials.ErrNoGateway) {
		return cli.Usage(err)
	}
	if err != nil {
		return err
	}
	source := newSendSource(c.Node, o.to)
	sender, err := send.Open(ctx, send.Config{
		Source:        source,
		Cluster:       o.to,
		Timeout:       o.timeout,
		Parallel:      o.parallel,
		Access:        access,
		Compress:      mode,
		NoTokenRemedy: "set " + credentials.TokenVar + " to a file that contains one; on a site, use its network.token_file and add --addr " + plainURL(c.Node.Addr()),
	})
	if err != nil {
		return err
	}
	defer sender.Close()
	s := &sendProgress{Call: c, line: console.NewLine(c.Stderr), started: time.Now(), label: source.label}
	s.suggestTunnel.Store(!o.alwaysTunnel)
	switch {
	case declinesWait:
		s.awaits = func(send.Result) bool { return false }
	case o.wait:
		if err := checkWait(ctx, sender, s); err != nil {
			return err
		}
		s.awaits = func(send.Result) bool { return true }
	default:
		s.awaits = func(r send.Result) bool { return isJob(ctx, sender, s, r) }
	}
	return sendAndWait(ctx, sender, s, o.waitTimeout)
}

// sendFiles sends the files of the command line, and returns the command's result.
func sendFiles(ctx context.Context, sender *send.Sender, s *sendProgress) error {
	arrived := sender.Send(ctx, s.Args, s, s.printResult)
	s.line.Erase()
	if !s.JSON && len(s.Args) > 1 {
		fmt.Fprintf(s.Stderr, "%d of %s acknowledged, %s in %s (%s/s)\n", s.arrived, console.Count(len(s.Args), "file", "files"),
			console.Bytes(s.moved), console.Took(time.Since(s.started)), console.Bytes(int64(s.rate())))
	}
	return cli.FailUnless(arrived, s.err)
}

// localConfig returns the configuration of this machine's node if addr is its address, and otherwise the zero value.
func localConfig(addr string) config.Config {
	cfg, err := cli.LoadConfigFile("") // the command also works without a node on this machine
	if err != nil || plainURL(addr) != plainURL(setup.LocalAddress(cfg.HTTP)) {
		return config.Config{}
	}
	return cfg
}

// plainURL returns a node's address with the scheme http, which a command that has a token does not
// use by default.
func plainURL(addr string) string { return "http://" + strings.TrimPrefix(addr, "http://") }

// sendProgress shows the progress of a send: a progress bar, and a line for each finished file. It
// implements send.Progress and is safe for concurrent use.
type sendProgress struct {
	*cli.Call
	line    *console.Line
	started time.Time
	label   func(collectorID string) string
	awaits  func(send.Result) bool // selects the files for the wait, which prints their JSON
	// suggestTunnel is set until --tunnel has been suggested. It is never set if the command has that flag.
	suggestTunnel atomic.Bool

	mu              sync.Mutex    // guards the fields below
	expected, moved int64         // bytes
	ended, arrived  int           // files
	err             error         // errors from writing the output
	sent            []send.Result // the results that awaits has selected
}

// Expect adjusts the total number of bytes to send.
func (s *sendProgress) Expect(bytes int64) { s.add(bytes, 0) }

// Moved adds to the number of bytes sent.
func (s *sendProgress) Moved(bytes int64) { s.add(0, bytes) }

func (s *sendProgress) add(expected, moved int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expected += expected
	s.moved += moved
	share := min(max(float64(s.moved)/float64(max(s.expected, 1)), 0), 1)
	s.line.Show(share, func() string {
		text := fmt.Sprintf("%3.0f%%  %s of %s  %s/s",
			100*share, console.Bytes(s.moved), console.Bytes(s.expected), console.Bytes(int64(s.rate())))
		if len(s.Args) > 1 {
			text = fmt.Sprintf("%d/%d files  ", s.ended, len(s.Args)) + text
		}
		left := float64(s.expected-s.moved) / max(s.rate(), 1)
		if left > 0 && left < (100*time.Hour).Seconds() { // a longer estimate is meaningless
			text += "  " + console.Age(console.Seconds(left)) + " left"
		}
		return text
	})
}

// rate returns the average bytes sent per second.
func (s *sendProgress) rate() float64 {
	return max(float64(s.moved)/max(time.Since(s.started).Seconds(), 0.001), 0)
}

// Reading shows the progress of hashing a file, which precedes its upload. It shows nothing once any
// bytes have been sent.
func (s *sendProgress) Reading(file string, upTo, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.moved == 0 && size > 0 {
		s.line.Show(-1, func() string {
			return fmt.Sprintf("reading %s  %3.0f%%", console.Printable(file), 100*float64(upTo)/float64(size))
		})
	}
}

// Waits prints why an attempt failed and when the next one follows.
func (s *sendProgress) Waits(file, collector string, err error, pause time.Duration) {
	s.line.Above(s.Stderr, fmt.Sprintf("%s: %s: %s; retrying in %s",
		console.Printable(file), s.collectorName(collector), cli.Explain(err), pause.Round(10*time.Millisecond)))
	if errors.Is(err, proxy.ErrDenied) && s.suggestTunnel.Swap(false) {
		s.line.Above(s.Stderr, "If the proxy allows only the port in --addr, add --tunnel.")
	}
}

// collectorName returns the name of a collector, or else its id.
func (s *sendProgress) collectorName(id string) string {
	return console.Printable(s.label(id))
}

// printResult prints the result for one file.
func (s *sendProgress) printResult(d send.Result) {
	isAwaited := s.awaits(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended++
	if d.Arrived() {
		s.arrived++
	}
	if isAwaited {
		s.sent = append(s.sent, d)
	} else if s.JSON {
		s.printJSONLocked(d)
	}
	if !s.JSON && len(d.Receipts) > 0 {
		s.line.Above(s.Stdout, deliveryText(d, s.collectorName))
	}
	for _, id := range slices.Sorted(maps.Keys(d.Errors)) {
		who := ""
		if id != "" {
			who = s.collectorName(id) + ": "
		}
		s.line.Above(s.Stderr, fmt.Sprintf("%s: %snot sent: %s", console.Printable(d.File), who, d.Errors[id]))
	}
}

// printJSONLocked prints the result for one file as a line of JSON.
func (s *sendProgress) printJSONLocked(d send.Result) {
	s.err = errors.Join(s.err, json.NewEncoder(s.Stdout).Encode(d))
}

// deliveryText lists the recipients of a file, with its size and the time taken.
func deliveryText(d send.Result, nameOf func(id string) string) string {
	var to []string
	for _, r := range d.Receipts {
		who := nameOf(r.Collector)
		switch {
		case r.Legacy:
			who += " (sends no receipts)"
		case r.PublishedAs != "" && r.PublishedAs != d.Name:
			who += " as " + r.PublishedAs
		}
		if d.PossibleDuplicate {
			who += " (possible duplicate)"
		}
		to = append(to, who)
	}
	slices.SortFunc(to, httpapi.CompareNames)
	return fmt.Sprintf("%s -> %s  %s in %s",
		console.Printable(d.File), console.Printable(strings.Join(to, ", ")), console.Bytes(d.Size), console.Took(d.Took))
}
