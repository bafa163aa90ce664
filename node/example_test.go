package node_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/node"
)

// Paths are relative to the file. Port 0 selects a free port.
const relayYAML = `
name: example
data_dir: data
http: 127.0.0.1:0
raft: 127.0.0.1:0
gossip: 127.0.0.1:0
uploaders:
  - { spool: out, nexthop: [ { match: '', cluster: invoices } ] }
collectors:
  - { spool: in, cluster: invoices }
`

// This example runs a node inside a program, and relays a file from its outbox to its inbox.
func Example() {
	dir, err := os.MkdirTemp("", "relay")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	path := func(name string) string { return filepath.Join(dir, name) }
	check(os.Mkdir(path("out"), 0o750))
	check(os.Mkdir(path("in"), 0o750))
	check(os.WriteFile(path("relay.yaml"), []byte(relayYAML), 0o600))

	noEnv := func(string) string { return "" } // os.Getenv would apply the BUCKET_RELAY_ variables
	cfg, err := node.Load(path("relay.yaml"), noEnv, node.Overrides{})
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	n, err := node.Open(ctx, cfg, "example", nil)
	check(err)
	defer func() { check(n.Close()) }()

	// A producer renames each complete file into the outbox.
	check(os.WriteFile(path("17.csv"), []byte("invoice 17"), 0o640))
	check(os.Rename(path("17.csv"), path("out/17.csv")))

	// A file in the inbox is always complete.
	for range time.Tick(10 * time.Millisecond) {
		if content, err := os.ReadFile(path("in/17.csv")); err == nil {
			fmt.Printf("%s\n", content)
			break
		}
		check(ctx.Err())
	}
	// Output: invoice 17
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
