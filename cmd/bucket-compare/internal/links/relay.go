//go:build linux

package links

import (
	"errors"
	"fmt"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// In both configurations, %[1]s is the testbed's directory and %[2]s is the centre's address. %[3]t says
// whether the site uses a tunnel. %[4]s holds further settings of the collector.
const (
	centreConfig = `name: centre
data_dir: '%[1]s/centre'
http: :10088
raft: :10089
gossip: :10090
advertise: %[2]s
network: { key_file: '%[1]s/key' }
collectors: [ { cluster: c, address: %[2]s, spool: '%[1]s/` + inboxDir + `'%[4]s } ]
`
	siteConfig = `name: site
data_dir: '%[1]s/site'
network: { servers: [ 'https://%[2]s:10088' ], token_file: '%[1]s/token', tunnel: %[3]t }
uploaders: [ { spool: '%[1]s/` + outboxDir + `', settle: 1s, nexthop: [ { match: '', cluster: c } ] } ]
`
)

// relayPair is a member with a network key at the centre, and a client node at the site.
type relayPair struct {
	program string
	tunnel  bool
	retains bool // with `acknowledge: processed` and a consumer
}

func (p relayPair) start(b *testbed) error {
	b.retains = p.retains
	var settings string
	if b.retains {
		settings = ", acknowledge: processed"
	}
	if b.replaces {
		settings += ", on_conflict: replace"
	}
	site := siteConfig
	if b.copies {
		settings += ", subdirectories: true"
		site = strings.Replace(site, "spool:", "subdirectories: true, copy:", 1)
	}
	save := func(file string, args ...string) error {
		cmd := b.Command(b.link.Centre, p.program, args...)
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_DATA_DIR="+b.Path("centre"))
		text, err := b.Output("setup", cmd)
		return errors.Join(err, b.Write(file, text))
	}
	start := func(host *wan.Host, name, config string) error {
		if err := b.Write(name+".yaml", fmt.Sprintf(config, b.Dir, wan.CentreAddress, p.tunnel, settings)); err != nil {
			return err
		}
		b.Serve(name, b.Command(host, p.program, "start", "--config", name+".yaml"))
		return nil
	}
	if err := save("key", "key", "new"); err != nil {
		return err
	}
	if err := start(b.link.Centre, "centre", centreConfig); err != nil {
		return err
	}
	// the collector, which starts once the network has formed
	if err := b.AwaitListener(b.link.Centre, wan.CentreAddress+":10100"); err != nil {
		return err
	}
	if err := save("token", "token", "new", "--send", "c"); err != nil {
		return err
	}
	return start(b.link.Site, "site", site)
}
