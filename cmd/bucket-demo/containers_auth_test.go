package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// awaitShort is the limit for steps that take about a second on an idle machine.
const awaitShort = 30 * time.Second

// configOverride is a compose override that gives the nodes a configuration file that the test can change.
const configOverride = `
services:
  n1: &closed
    volumes: ["%[1]s:/etc/bucket-relay:ro"]
  n2: *closed
  n3: *closed
`

// withOwnConfig gives the nodes a copy of their configuration when they are next created.
func (c *containers) withOwnConfig() {
	c.t.Helper()
	config, err := os.ReadFile("../../deploy/compose-node.yaml")
	if err != nil {
		c.t.Fatal(err)
	}
	c.write("node.yaml", string(config))
	c.write("override.yml", fmt.Sprintf(configOverride, c.etc))
	c.command = append(c.command, "-f", filepath.Join(c.etc, "override.yml"))
}

// write writes a file in the nodes' /etc/bucket-relay. It writes in place, so that bind mounts see
// the change.
func (c *containers) write(name, text string) {
	c.t.Helper()
	if err := errors.Join(os.Chmod(c.etc, 0o755), os.WriteFile(filepath.Join(c.etc, name), []byte(text), 0o644)); err != nil {
		c.t.Fatal(err)
	}
}

// requireAuth makes the nodes reject unauthenticated clients, except for the demo's services,
// which have no credentials.
func (c *containers) requireAuth(nodes []string) {
	c.t.Helper()
	config, err := os.ReadFile(filepath.Join(c.etc, "node.yaml"))
	if err != nil {
		c.t.Fatal(err)
	}
	services := strings.Join(c.addresses([]string{"gateway", "visualize", "archive"}), ", ")
	c.write("node.yaml", strings.Replace(string(config), "insecure: true", "plain_from: ["+services+"]", 1))
	c.docker(append([]string{"kill", "--signal", "HUP"}, nodes...)...)
	for _, n := range nodes {
		c.await(awaitShort, func(context.Context) error {
			if out, err := c.run([]string{"docker"}, "exec", n, "/bucket-relay", "status"); err != nil || strings.Contains(out, "insecure") {
				return fmt.Errorf("%s still accepts unauthenticated clients: %w\n%s", n, err, out)
			}
			return nil
		})
	}
}

// testAuthentication checks that a node or client without credentials is rejected with an
// explanation, and that traffic between nodes is encrypted while files flow.
func (c *containers) testAuthentication(t *testing.T, nodes []string) {
	outer := c.t
	c.t = t
	defer func() { c.t = outer }()
	table, err := c.client.Clusters(t.Context(), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	capture := startCapture(t, "br-"+c.docker("network", "inspect", "--format", "{{.Id}}", network)[:12])
	c.requireAuth(nodes)
	c.docker("run", "--detach", "--name", "outsider", "--network", network, "--volume", "/srv", "bucket-relay:demo",
		"start", "--config", "/etc/bucket-relay/node.yaml", "--name", "outsider", "--advertise", "outsider")
	t.Cleanup(func() { c.docker("rm", "--force", "--volumes", "outsider") })
	c.awaitLog("outsider", "see network.key_file")
	at := c.addresses(append([]string{"outsider"}, nodes...))
	for _, args := range [][]string{{"members"}, {"send", "--to", "visualize", "/etc/bucket-relay/node.yaml"}} {
		args = append([]string{"exec", "outsider", "/bucket-relay"}, args...)
		if out, err := c.run([]string{"docker"}, append(args, "--addr", "n1:10088")...); err == nil || !strings.Contains(err.Error(), "this node requires https:// and a token") {
			t.Errorf("%q: %v\n%s", args, err, out)
		}
	}
	for _, to := range table.Clusters["visualize"].Collectors {
		address := fmt.Sprintf("http://%s:%d/outsider", at[1+slices.Index(nodes, to.Address)], to.Port)
		if status := put(t, address); status != http.StatusUnauthorized {
			t.Errorf("PUT %s: status %d, want 401", address, status)
		}
	}
	c.docker("exec", "n1", "/bucket-relay", "spools", "--addr", "n2:10088") // authenticates with a token
	c.awaitChart(10)

	between, others := capture.stop(at[1:])
	t.Logf("%d bytes between nodes, %d others", len(between), len(others))
	for _, secret := range []string{"load-n", `"seq":`, `"host":"` + loadHost, "visualize", "archive", "eyJhbGciOi"} {
		if i := bytes.Index(between, []byte(secret)); i >= 0 {
			t.Errorf("traffic between nodes contains %q in plain text: %q", secret, between[max(0, i-100):min(len(between), i+100)])
		}
	}
	for _, open := range []string{`"seq":`, `"host":"` + loadHost, "visualize"} { // the services' traffic is not encrypted
		if !bytes.Contains(others, []byte(open)) {
			t.Errorf("the capture lacks %q, so it does not show that nodes encrypt", open)
		}
	}
	for _, n := range nodes {
		if times := c.awaitLog(n, `msg="connection rejected" component=security remote=`+at[0]+" "); times != 1 {
			t.Errorf("%s logged the rejected peer %d times, want 1", n, times)
		}
	}
}

// awaitLog waits until a container has logged text, and returns the number of occurrences.
func (c *containers) awaitLog(name, text string) (times int) {
	c.t.Helper()
	c.await(awaitShort, func(context.Context) error {
		out, err := c.run([]string{"sh", "-c", `docker logs "$0" 2>&1`}, name)
		if times = strings.Count(out, text); err == nil && times == 0 {
			err = fmt.Errorf("%s has not logged %q yet:\n%s", name, text, out)
		}
		return err
	})
	return times
}

// put sends a file as curl -T does.
func put(t *testing.T, url string) (status int) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}
