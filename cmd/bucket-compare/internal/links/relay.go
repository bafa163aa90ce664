//go:build linux

package main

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
uploaders: [ { spool: '%[1]s/` + outboxDir + `', nexthop: [ { match: '', cluster: c } ] } ]
`
)

// startRetainingRelay is like startRelay, with `acknowledge: processed` and a consumer.
func startRetainingRelay(b *testbed, relay string, tunnel bool) error {
	b.retains = true
	return startRelay(b, relay, tunnel)
}

// startRelay starts a member with a network key at the centre, and a client node at the site.
func startRelay(b *testbed, relay string, tunnel bool) error {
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
		cmd := b.command(b.link.Centre, relay, args...)
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_DATA_DIR="+b.path("centre"))
		text, err := b.output("setup", cmd)
		return errors.Join(err, b.write(file, text))
	}
	start := func(host *wan.Host, name, config string) error {
		if err := b.write(name+".yaml", fmt.Sprintf(config, b.dir, wan.CentreAddress, tunnel, settings)); err != nil {
			return err
		}
		b.serve(name, b.command(host, relay, "start", "--config", name+".yaml"))
		return nil
	}
	if err := save("key", "key", "new"); err != nil {
		return err
	}
	if err := start(b.link.Centre, "centre", centreConfig); err != nil {
		return err
	}
	if err := b.awaitPort(10100); err != nil { // the collector, which starts once the network has formed
		return err
	}
	if err := save("token", "token", "new", "--send", "c"); err != nil {
		return err
	}
	return start(b.link.Site, "site", site)
}
