//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Debian and Ubuntu map the host's own name to 127.0.1.1 in /etc/hosts. Nodes that advertise that
// name must still form a network.
func TestNetworkFormsWhenOwnHostNameResolvesToLoopback(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWorld(t)
	nodes, _, _ := newTrio(w)
	h := newHosts(t, len(nodes))
	var join []string
	for i, n := range nodes {
		h.place(n, i)
		n.net.advertise = n.name
		join = append(join, n.name+":10090")
		var hosts strings.Builder
		hosts.WriteString("127.0.0.1 localhost\n")
		for j, other := range nodes {
			ip := h.ip(j)
			if i == j {
				ip = "127.0.1.1"
			}
			fmt.Fprintf(&hosts, "%s %s\n", ip, other.name)
		}
		file := filepath.Join(t.TempDir(), "hosts")
		if err := os.WriteFile(file, []byte(hosts.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		// 'ip netns exec' gives the process its own mount namespace.
		n.wrap = append(n.wrap, "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, file)
	}
	for _, n := range nodes {
		n.net.join, n.net.expect = join, len(nodes)
	}
	startAll(nodes...)
	nodetest.Within(t, waitLimit, "a leader and two other voters", func() (bool, string) {
		var observed []string
		for _, n := range nodes {
			observed = append(observed, n.status().Role)
		}
		return strings.Count(strings.Join(observed, " "), "voter") == 2, fmt.Sprint(observed)
	})
}
