package node

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestHubAndSiteShowTheProgressOfOneLargeFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const size = 6_000_000
		w := newWorld(t, "hub")
		hub := w.members[0]
		cluster := hub.config().Collectors[0].Cluster
		token, err := hub.adminClient().NewToken(t.Context(), httpapi.TokenRequest{Site: "lab", Valid: "720h", Scopes: []string{"send:" + string(cluster)}})
		w.must(err)
		lab := w.add("lab", token.Text, fmt.Sprintf(`name: lab
data_dir: data
network: { token_file: secret, servers: [ 'https://hub:10088' ] }
uploaders: [ { copy: out, nexthop: '"%s"', rate: 50KB/s, compress: never } ]
`, cluster))
		w.awaitOK(lab)
		for name, content := range map[string]string{".env": "x", "small": "123", "large": strings.Repeat("x", size)} {
			nodetest.MustWrite(t, filepath.Join(lab.dir, "out", name), content)
		}
		wantTraffic := func(least, most uint64) {
			t.Helper()
			for _, n := range []*resident{hub, lab} {
				var bytes uint64
				for _, s := range n.overview.Survey(t.Context())[0].Activity.Samples {
					bytes += s.InBytes + s.OutBytes
				}
				if bytes < least || bytes > most {
					t.Errorf("%s has counted %d bytes, want %d to %d", n.name, bytes, least, most)
				}
			}
		}

		time.Sleep(95 * time.Second)
		wantTraffic(size/2, size-1)
		if nodes := lab.overview.Survey(t.Context()); len(nodes) != 1 {
			t.Errorf("the site's page has asked %d nodes", len(nodes))
		}
		hub.awaitResponse("/page/rows.json?list=directories&filter=lab", `"reported":.*"copied":true.*"sent_bytes":.*"left_s":.*"sample":".env"`)

		time.Sleep(2 * time.Minute)
		wantTraffic(size+3, size+3)
		finished := hub.overview.SpoolsOfAll(t.Context())[1]
		if s := finished.Spools[0]; s.Copy == nil || *s.Account != (httpapi.Account{Delivered: 2, DeliveredBytes: size + 3, LeftOut: 1}) {
			t.Errorf("the hub has %+v and %+v", s.Copy, *s.Account)
		}
		time.Sleep(20 * time.Minute)
		if at := hub.overview.Sites()[0].Reported; !at.Equal(finished.Site.Reported) {
			t.Errorf("the idle site has reported again at %v", at)
		}
	})
}

func TestIdlePauseAndFilesThatAnInboxSetAsideAreListed(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		w.awaitOK(hub)
		hub.stop()
		nodetest.MustWrite(t, filepath.Join(hub.dir, "in", ".relay", "dead", "ledger.reason.json"), "{}")
		hub.start()
		w.awaitOK(hub)
		_, err := hub.adminClient().Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: hub.Spools().Spools[1].Name})
		w.must(err)
		hub.awaitResponse("/v1/problems", `"reason_code":"`+string(spool.CodePaused), "damaged or unknown files")
		hub.awaitResponse("/page/network.json", "is paused on hub", "damaged or unknown files")
	})
}
