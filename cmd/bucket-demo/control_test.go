package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// managerChildVar is the environment variable that makes the test binary run managerChildMain.
const managerChildVar = "BUCKET_DEMO_TEST_CHILD"

// managerChildMain is the child process that the tests manage.
func managerChildMain() {
	_, _ = os.Stdout.WriteString("out of the child\n")
	_, _ = os.Stderr.WriteString("err of the child\n")
	<-time.After(time.Hour) // blocking without a timer would be reported as a deadlock
}

// mustManage serves a manager of two processes and returns its address.
func mustManage(t *testing.T) string {
	t.Helper()
	child := func(name string) manager.Spec {
		return manager.Spec{
			Name: name, Command: []string{os.Args[0]}, Env: []string{managerChildVar + "=1"},
		}
	}
	m, err := manager.Open(manager.Config{
		Specs: []manager.Spec{child("node1"), child("node2")}, RestartDelay: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(managerHandler(m, layout{}))
	t.Cleanup(server.Close)
	t.Cleanup(m.Close)
	return server.URL
}

// runCommand runs a command and returns its output.
func runCommand(t *testing.T, cmd *cobra.Command, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	cmd.SetArgs(append([]string{}, args...)) // nil would select the test binary's arguments
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestControlStatus(t *testing.T) {
	addr := mustManage(t)
	t.Setenv(managerAddrVar, addr)
	out, err := runCommand(t, newStatus())
	if want := regexp.MustCompile(`^NAME +STATE +PID +RESTARTS +SINCE +EXIT\nnode1 +running +\d+ +0 +\ds +-\nnode2 +running .*\n$`); err != nil || !want.MatchString(out) {
		t.Errorf("%v\n%s", err, out)
	}
	out, err = runCommand(t, newStatus(), "--json")
	var list struct{ Processes []manager.Process }
	if err != nil || json.Unmarshal([]byte(out), &list) != nil || len(list.Processes) != 2 || list.Processes[1].Name != "node2" {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestControlChanges(t *testing.T) {
	addr := mustManage(t)
	steps := []struct {
		cmd  *cobra.Command
		args []string
		want string // pattern for the output
	}{
		{newStopCmd(), []string{"node2"}, `(?s)^NAME.*\nnode2 +stopped +- [^\n]*\n$`},
		{newStartCmd(), []string{"node2", "node1"}, `(?s)\nnode2 +running.*\nnode1 +running`},
		{newKillCmd(), []string{"node1"}, `node1 +waiting .*`},
		{newRestartCmd(), []string{"all"}, `(?s)\nnode1 +running.*\nnode2 +running`},
	}
	for _, s := range steps {
		out, err := runCommand(t, s.cmd, append(s.args, "--addr", addr)...)
		if err != nil || !regexp.MustCompile(s.want).MatchString(out) {
			t.Errorf("%s %s: %v\n%s", s.cmd.Name(), s.args, err, out)
		}
	}
	out, err := runCommand(t, newStopCmd(), "zz", "node1", "--addr", addr)
	if !errors.Is(err, httpapi.ErrNotFound) || !strings.Contains(err.Error(), "node1, node2") || !strings.Contains(out, "stopped") {
		t.Errorf("an unknown name: %v\n%s", err, out)
	}
}

func TestControlLogs(t *testing.T) {
	addr := mustManage(t)
	for _, stream := range []string{"out", "err"} {
		nodetest.Eventually(t, "std"+stream, func() (bool, string) {
			out, err := runCommand(t, newLogs(), "node1", "--std"+stream, "--addr", addr)
			if err != nil {
				t.Fatal(err)
			}
			return out == stream+" of the child\n", out
		})
	}
	out, err := runCommand(t, newLogs(), "node1", "--addr", addr)
	if err != nil || !strings.Contains(out, "out of") || !strings.Contains(out, "err of") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestControlErrors(t *testing.T) {
	server := httptest.NewServer(nil)
	server.Close() // its address now refuses connections
	_, err := runCommand(t, newStatus(), "--addr", server.URL)
	if !errors.Is(err, manager.ErrUnreachable) || !strings.Contains(err.Error(), "bucket-demo up") {
		t.Errorf("unreachable manager: %v", err)
	}
	for _, c := range []struct {
		cmd  *cobra.Command
		args []string
	}{
		{newStatus(), []string{"node1"}}, {newStatus(), []string{"--addr", "ftp://x"}}, {newStopCmd(), nil},
		{newLogs(), nil}, {newLogs(), []string{"a", "b"}}, {newLogs(), []string{"a", "--stdout", "--stderr"}},
	} {
		_, err := runCommand(t, c.cmd, c.args...)
		if _, usage := errors.AsType[usageError](err); !usage {
			t.Errorf("%s %s: %v, want a usage error", c.cmd.Name(), c.args, err)
		}
	}
}

func TestControlNamesAreCompleted(t *testing.T) {
	addr := mustManage(t)
	cmd := newStopCmd()
	if err := cmd.Flags().Set("addr", addr); err != nil {
		t.Fatal(err)
	}
	cmd.SetContext(t.Context())
	got, _ := cmd.ValidArgsFunction(cmd, nil, "")
	if text := strings.Join(got, ","); text != "node1\trunning,node2\trunning,all" {
		t.Errorf("%q", text)
	}
}

func TestControlRejectsCrossOriginRequests(t *testing.T) {
	addr := mustManage(t)
	for name, change := range map[string]func(*http.Request){
		"rebound name": func(r *http.Request) { r.Host = "rebound.example:10093" },
		"other site":   func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") },
		"other origin": func(r *http.Request) { r.Header.Set("Origin", "http://127.0.0.1:9") },
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, addr+"/processes/node1/stop", nil)
		if err != nil {
			t.Fatal(err)
		}
		change(req)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if _ = resp.Body.Close(); resp.StatusCode != http.StatusForbidden {
			t.Errorf("%s: %s, want 403", name, resp.Status)
		}
	}
}
