package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// fakeDocker records its calls, lists $OWN_PORTS as the ports of the demo's containers, and fails to start any.
const fakeDocker = `#!/bin/sh
echo "$*" >>calls
case "$*" in
  ps*) echo "$OWN_PORTS" ;;
  *' up '*) exit 1 ;;
esac
`

// runComposeScript runs a copy of the script, whose compose file publishes one address. It returns the output and the
// calls of docker.
func runComposeScript(t *testing.T, published, ownPorts string) (output, calls string) {
	t.Helper()
	script, err := os.ReadFile("../../deploy/demo-compose.sh")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := map[string]string{
		"deploy/demo-compose.sh": string(script), "deploy/docker-compose.yml": `    ports: ["` + published + `:10088"]`, "bin/docker": fakeDocker,
	}
	for _, name := range []string{"bin/make", "deploy/licenses.sh", "deploy/zones.sh", "deploy/Dockerfile", "deploy/compose-node.yaml", "deploy/compose-site.yml"} {
		files[name] = "#!/bin/sh\n"
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", filepath.Join(dir, "deploy/demo-compose.sh"))
	cmd.Env = []string{"PATH=" + filepath.Join(dir, "bin") + ":/usr/bin:/bin", "OWN_PORTS=" + ownPorts}
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("the script has succeeded: %s", out)
	}
	raw, _ := os.ReadFile(filepath.Join(dir, "calls")) // the callers check the content
	return string(out), string(raw)
}

func TestComposeChecksItsPortsAndRemovesItsContainersAfterAFailure(t *testing.T) {
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	address := ln.Addr().String()
	if output, calls := runComposeScript(t, address, ""); !strings.Contains(output, "is in use") || strings.Contains(calls, "build") {
		t.Errorf("with a busy port: %s\ncalls of docker:\n%s", output, calls)
	}
	if output, calls := runComposeScript(t, address, address+"->10088/tcp"); !strings.HasSuffix(calls, " down --remove-orphans\n") {
		t.Errorf("with the demo's own port and a failed start: %s\ncalls of docker:\n%s", output, calls)
	}
}
