package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// containersVar enables the container test, which uses fixed container names such as n1 and the
// host ports 10088, 10188, 10288 and 10092.
const containersVar = "BUCKET_DEMO_CONTAINERS"

// The chart keeps updating while containers are stopped, killed or disconnected. In the end, every
// accepted report is in the warehouse. Only the loss of a node's volumes may repeat a report.
func TestContainersLoseNothing(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	tier.NoRace(t)
	c := startContainers(t)
	nodes := []string{"n1", "n2", "n3"}
	c.step("each node's admin API on the host", func() {
		for i, name := range nodes {
			client, err := httpapi.NewClient(fmt.Sprint("http://127.0.0.1:", 10088+100*i))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if status, err := client.Status(t.Context()); err != nil || status.Name != name {
				t.Errorf("%s: got %q, %v", name, status.Name, err)
			}
		}
	})
	c.step("n2 destroyed with its volumes", func() {
		if _, err := c.run([]string{"../../deploy/demo-compose.sh"}, "destroy", "n2"); err != nil {
			t.Fatal(err)
		}
		c.repeatsUntil = uint64(time.Now().UnixMilli())
		c.awaitChart(5)
	})
	for _, name := range []string{"n1", "the leader"} { // n1 is the services' first choice
		c.step("kill -9 of "+name, func() {
			n := name
			if n != "n1" {
				n = c.leader()
			}
			c.docker("kill", "--signal", "KILL", n)
			c.awaitChart(10)
			c.exchangeWithSite(n)
			c.docker("start", n)
			c.awaitHealthy(n)
		})
	}
	c.step("n3 cut off from the network", func() {
		c.docker("network", "disconnect", network, "n3")
		c.awaitMember("n3", false)
		c.awaitChart(20)
		c.docker("network", "connect", network, "n3")
		c.awaitMember("n3", true)
		c.awaitHealthy("n3")
		c.awaitChart(5)
	})
	c.step("restart of the services", func() {
		c.docker("restart", "gateway", "visualize", "archive")
		c.awaitChart(5)
	})
	c.step("down, and up with other addresses", func() {
		before := c.addresses(nodes)
		c.stopLoad()
		c.down()
		c.withOwnConfig()
		other := slices.IndexFunc(before, func(ip string) bool { return !strings.HasSuffix(ip, ".2") })
		c.compose("up", "--detach", nodes[other]) // the first container gets the address .2
		c.compose("up", "--detach")
		c.awaitHealthy(nodes...)
		if after := c.addresses(nodes); slices.Equal(before, after) {
			t.Errorf("the addresses are the same as before: %v", after)
		}
		c.startLoad()
		c.awaitChart(10)
	})
	c.step("authentication required", func() {
		t.Run("closed", func(t *testing.T) { c.testAuthentication(t, nodes) })
	})
	c.stopLoad()
	c.awaitStored()
}

// The project and network names that compose uses for deploy/docker-compose.yml.
const (
	project = "bucket-demo"
	network = project + "_default"
)

// ofProject is a docker filter for the demo's containers and volumes.
const ofProject = "label=com.docker.compose.project=" + project

// containers controls the demo in containers.
type containers struct {
	t        *testing.T
	command  []string        // docker compose, or docker-compose, with its flags
	client   *httpapi.Client // of n1
	accepted []byte          // reports of the load container that the gateway accepted, one per line
	loading  bool
	etc      string // mounted as /etc/bucket-relay in the nodes after withOwnConfig

	repeatsUntil uint64 // reports up to this sequence number may be stored twice
}

func startContainers(t *testing.T) *containers {
	t.Helper()
	client, err := httpapi.NewClient("127.0.0.1:10088")
	if err != nil {
		t.Fatal(err)
	}
	c := &containers{t: t, command: composeCommand(t), client: client, etc: t.TempDir()}
	if names := c.docker("ps", "--all", "--format", "{{.Names}}"); slices.Contains(strings.Fields(names), "n1") {
		t.Fatal("container n1 already exists; remove that demo with `make demo-down`")
	}
	t.Cleanup(func() {
		if t.Failed() {
			c.report()
		}
		c.stopLoad()
		c.down()
		for volume := range strings.FieldsSeq(c.docker("volume", "ls", "--quiet", "--filter", ofProject)) {
			c.docker("volume", "rm", volume)
		}
	})
	up := exec.Command("../../deploy/demo-compose.sh")
	up.Env = append(os.Environ(), "DETACH=1")
	begin := time.Now()
	if out, err := up.CombinedOutput(); err != nil {
		t.Fatalf("demo-compose.sh: %v\n%s", err, out)
	}
	t.Logf("up after %.1f s", time.Since(begin).Seconds())
	c.startLoad()
	return c
}

// composeCommand returns the compose command line. It skips the test if the test is not enabled or
// docker is unavailable.
func composeCommand(t *testing.T) []string {
	t.Helper()
	if os.Getenv(containersVar) == "" {
		t.Skipf("needs docker: set %s=1", containersVar)
	}
	if out, err := exec.Command("docker", "version").CombinedOutput(); err != nil {
		t.Skipf("docker is unavailable: %v\n%s", err, out)
	}
	file, err := filepath.Abs("../../deploy/docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{{"docker", "compose"}, {"docker-compose"}} {
		if exec.Command(command[0], append(command[1:], "version")...).Run() == nil {
			return append(command, "-f", file) // deploy/.env sets the project name
		}
	}
	t.Skip("neither docker compose nor docker-compose is available")
	return nil
}

// down removes the containers. Docker 20.10 can miscount the endpoints of a network, and then refuses to remove the
// empty network. The next start uses that network again.
func (c *containers) down() {
	c.t.Helper()
	_, err := c.run(c.command, "down", "--remove-orphans")
	if err == nil {
		return
	}
	left := strings.Fields(c.docker("ps", "--all", "--quiet", "--filter", ofProject))
	if len(left) > 0 || !strings.Contains(err.Error(), "has active endpoints") {
		c.t.Fatal(err)
	}
	c.t.Log("docker has kept an empty network")
}

// step runs one part of the test and logs its duration.
func (c *containers) step(name string, do func()) {
	c.t.Helper()
	begin := time.Now()
	do()
	c.t.Logf("%-36s %5.1f s", name, time.Since(begin).Seconds())
}

// await is like the function await, with a pause after each failed check. Most checks start docker or
// download the whole chart, which would take the processors from the containers.
func (c *containers) await(limit time.Duration, check func(context.Context) error) {
	c.t.Helper()
	await(c.t, limit, func(ctx context.Context) error {
		err := check(ctx)
		if err != nil {
			<-time.After(200 * time.Millisecond)
		}
		return err
	})
}

func (c *containers) docker(args ...string) string {
	c.t.Helper()
	out, err := c.run([]string{"docker"}, args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

func (c *containers) compose(args ...string) {
	c.t.Helper()
	if _, err := c.run(c.command, args...); err != nil {
		c.t.Fatal(err)
	}
}

// run runs a command with a timeout of two minutes and returns its standard output.
func (c *containers) run(command []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], append(slices.Clone(command[1:]), args...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &stderr)
	}
	return stdout.String(), nil
}

// startLoad runs a second sensor, which reports twenty times a second.
func (c *containers) startLoad() {
	c.t.Helper()
	c.docker("run", "--detach", "--name", "load", "--hostname", loadHost, "--network", network,
		"--entrypoint", "/bucket-demo", "bucket-relay:demo",
		"sensor", "--gateway", "http://gateway:10091/report", "--interval", "50ms", "--print")
	c.loading = true
}

// stopLoad stops the second sensor and records its accepted reports.
func (c *containers) stopLoad() {
	if !c.loading {
		return
	}
	c.loading = false
	for _, args := range [][]string{{"stop", "load"}, {"logs", "load"}, {"rm", "--force", "load"}} {
		out, err := c.run([]string{"docker"}, args...)
		if err != nil {
			c.t.Error(err)
		}
		if args[0] == "logs" {
			c.accepted = append(c.accepted, out...)
		}
	}
}

// awaitChart waits until the chart has the given number of reports created after the call.
func (c *containers) awaitChart(reports int) {
	c.t.Helper()
	from := time.Now()
	c.await(time.Minute, func(ctx context.Context) error {
		points, err := chartPoints(ctx)
		if err != nil {
			return err
		}
		newer := 0
		for _, p := range points {
			if p.Time.After(from) {
				newer++
			}
		}
		if newer < reports {
			return fmt.Errorf("%d reports since %s are on the chart, want %d", newer, from.Format(time.TimeOnly), reports)
		}
		return nil
	})
}

// exchangeWithSite sends a file to the site from a node other than the stopped one, and waits until a
// new report of the site is on the chart.
func (c *containers) exchangeWithSite(stopped string) {
	c.t.Helper()
	sender, from := "n3", time.Now()
	if stopped == sender {
		sender = "n2"
	}
	c.docker("exec", sender, "/bucket-relay", "send", "--to", "truck", "/etc/bucket-relay/node.yaml")
	c.await(time.Minute, func(ctx context.Context) error {
		points, err := chartPoints(ctx)
		if !slices.ContainsFunc(points, func(p page.Report) bool { return p.Host == "truck" && p.Time.After(from) }) {
			return cmp.Or(err, errors.New("the chart has no new report of the site"))
		}
		return nil
	})
}

// chartPoints returns the reports in the first event of the chart's stream.
func chartPoints(ctx context.Context) ([]page.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1:10092/events", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	var got []byte
	buf := make([]byte, 32<<10)
	for {
		n, err := resp.Body.Read(buf)
		got = append(got, buf[:n]...)
		if _, rest, ok := bytes.Cut(got, []byte("event: points\ndata: ")); ok {
			if data, _, ok := bytes.Cut(rest, []byte("\n")); ok {
				var points []page.Report
				return points, json.Unmarshal(data, &points)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("the chart's stream: %w after %q", err, got)
		}
	}
}

func (c *containers) awaitHealthy(names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.await(time.Minute, func(context.Context) error {
			out, err := c.run([]string{"docker"}, "inspect", "--format", "{{.State.Health.Status}}", name)
			if health := strings.TrimSpace(out); err == nil && health != "healthy" {
				err = fmt.Errorf("%s is %s", name, health)
			}
			return err
		})
	}
}

// leader returns the leader's name according to n1.
func (c *containers) leader() string {
	c.t.Helper()
	var name string
	c.await(time.Minute, func(ctx context.Context) error {
		members, err := c.client.Members(ctx)
		if i := slices.IndexFunc(members.Members, func(m httpapi.Member) bool { return m.Leader }); i >= 0 {
			name = members.Members[i].Name
			return nil
		}
		return cmp.Or(err, errors.New("no leader"))
	})
	return name
}

// awaitMember waits until n1 reports a member as alive, or as not alive.
func (c *containers) awaitMember(name string, alive bool) {
	c.t.Helper()
	c.await(time.Minute, func(ctx context.Context) error {
		members, err := c.client.Members(ctx)
		for _, m := range members.Members {
			if m.Name == name && (m.State == "alive") == alive {
				return nil
			}
		}
		return cmp.Or(err, fmt.Errorf("n1 lists the members %+v", members.Members))
	})
}

// addresses returns the addresses of containers in the demo's network.
func (c *containers) addresses(names []string) []string {
	c.t.Helper()
	format := fmt.Sprintf("{{(index .NetworkSettings.Networks %q).IPAddress}}", network)
	return strings.Fields(c.docker(append([]string{"inspect", "--format", format}, names...)...))
}

// awaitStored waits until every accepted report is in the warehouse. It fails on duplicates.
func (c *containers) awaitStored() {
	c.t.Helper()
	accepted, err := countReports(c.accepted)
	if err != nil {
		c.t.Fatal(err)
	}
	if len(accepted[loadHost]) < 100 {
		c.t.Fatalf("the gateway accepted only %d generated reports", len(accepted[loadHost]))
	}
	var stored map[string]map[uint64]int
	c.await(90*time.Second, func(context.Context) error {
		if stored, err = c.stored(); err != nil {
			return err
		}
		missing := 0
		for seq := range accepted[loadHost] {
			if stored[loadHost][seq] == 0 {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d reports are not in the warehouse", missing, len(accepted[loadHost]))
		}
		return nil
	})
	twice := 0
	for _, seqs := range stored {
		for seq, times := range seqs {
			if seq > c.repeatsUntil {
				twice += times - 1
			}
		}
	}
	c.t.Logf("%d generated reports accepted and stored; duplicates: %d", len(accepted[loadHost]), twice)
	if twice > 0 {
		c.t.Errorf("%d reports are in the warehouse more than once", twice)
	}
}

// stored counts the reports in the archive container's warehouse.
func (c *containers) stored() (map[string]map[uint64]int, error) {
	out, err := c.run([]string{"docker"}, "cp", "archive:/warehouse", "-")
	if err != nil {
		return nil, err
	}
	var all []byte
	for files := tar.NewReader(strings.NewReader(out)); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return countReports(all)
		}
		if err != nil {
			return nil, err
		}
		if header.Typeflag != tar.TypeReg || strings.HasPrefix(filepath.Base(header.Name), ".") {
			continue
		}
		day, err := io.ReadAll(files)
		if err != nil {
			return nil, err
		}
		all = append(all, day...)
	}
}

// report logs the containers' status and recent output after a failure.
func (c *containers) report() {
	for _, args := range [][]string{{"ps"}, {"logs", "--no-color", "--tail", "60"}} {
		out, err := c.run(c.command, args...)
		c.t.Logf("%s\n%s%v", args[0], out, err)
	}
}
