package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// originalCollector takes files in plain, as the original's does. Each waits for a value of goOn.
func originalCollector(t *testing.T) (address netip.AddrPort, began chan string, goOn chan struct{}) {
	began, goOn = make(chan string), make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		select {
		case began <- r.URL.Path:
			<-goOn
			_, _ = io.WriteString(w, "success")
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(server.Close)
	return netip.MustParseAddrPort(server.Listener.Addr().String()), began, goOn
}

// A static table does not say whose its collectors are, and plain_from is all that lets files go there.
func TestThreatPlainEndsWithPlainFrom(t *testing.T) {
	t.Parallel()
	address, began, goOn := originalCollector(t)
	answer := sync.OnceFunc(func() { close(goOn) })
	t.Cleanup(answer)
	n, _ := closedNode(t, func(c *config.Config) {
		c.Security.PlainFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
		c.Uploaders[0].MaxConn = 1
		c.Table.Clusters["c"] = fsm.Cluster{Name: "c", Collectors: []fsm.Collector{
			{ID: "theirs", Cluster: "c", Address: address.Addr().String(), Port: int(address.Port()), State: fsm.StateActive},
		}}
	})
	out := n.cfg.Uploaders[0].Spool
	mustWrite(t, filepath.Join(out, "a"), "a")
	eventually(t, "a to come", func() (bool, string) {
		select {
		case got := <-began:
			return got == "/a", got
		default:
			return false, fmt.Sprintf("%+v", n.Spools())
		}
	})
	mustWrite(t, filepath.Join(out, "b"), "b")
	next := n.cfg
	next.Security.PlainFrom = nil
	n.Reload(next)
	answer()
	eventually(t, "b to wait for plain_from, and a to be delivered", func() (bool, string) {
		select {
		case name := <-began:
			t.Fatalf("%s was sent in plain after the reload", name)
		default:
		}
		s := n.Spools().Spools[0]
		text := fmt.Sprintf("%+v", s)
		return strings.Contains(text, "add its address to plain_from") && s.Queued+s.InFlight == 1 && s.Targets[0].Delivered == 1, text
	})
}
