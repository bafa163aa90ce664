package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestCheckFindsViolations(t *testing.T) {
	cases := map[string]struct{ file, src, want string }{
		"httpapi imports a spool": {"httpapi/a.go",
			`package httpapi; import _ "github.com/bucket-relay/bucket-relay/spool/inbox"`, "httpapi may not import spool/inbox"},
		"cmd skips a layer": {"cmd/bucket-relay/a.go",
			`package main; import _ "github.com/bucket-relay/bucket-relay/fsm"`, "cmd may not import fsm"},
		"subpackage of an exact entry": {"cmd/bucket-relay/a.go",
			`package main; import _ "github.com/bucket-relay/bucket-relay/spool/inbox"`, "cmd may not import spool/inbox"},
		"package with an allowed prefix": {"cmd/bucket-relay/a.go",
			`package main; import _ "github.com/bucket-relay/bucket-relay/spool/bucketful"`, "cmd may not import spool/bucketful"},
		"the comparison imports the relay": {"cmd/bucket-compare/a.go",
			`package main; import _ "github.com/bucket-relay/bucket-relay/node"`, "cmd/bucket-compare may not import node"},
		"import in a test": {"spool/a_test.go",
			`package spool; import _ "github.com/bucket-relay/bucket-relay/node"`, "spool may not import node"},
		"subdirectory with its own rules": {"node/sending/delivery/a.go",
			`package delivery; import _ "github.com/bucket-relay/bucket-relay/node/network/consensus"`, "node/sending/delivery may not import node/network/consensus"},
		"disk imports the outbox": {"spool/disk/a.go",
			`package disk; import _ "github.com/bucket-relay/bucket-relay/spool/outbox"`, "spool/disk may not import spool/outbox"},
		"inbox imports the outbox": {"spool/inbox/a.go",
			`package inbox; import _ "github.com/bucket-relay/bucket-relay/spool/outbox"`, "spool/inbox may not import spool/outbox"},
		"delivery imports httpapi": {"node/sending/delivery/a.go",
			`package delivery; import _ "github.com/bucket-relay/bucket-relay/httpapi"`, "node/sending/delivery may not import httpapi"},
		"a part imports the node": {"node/sending/a.go",
			`package sending; import _ "github.com/bucket-relay/bucket-relay/node"`, "node/sending may not import node"},
		"systemctl outside its owner": {"node/config/a.go", `package config; var program = "systemctl"`, "only node/machine/service"},
		"users outside their owner":   {"cmd/bucket-relay/a.go", `package main; import _ "os/user"`, "may not import os/user"},
		"a clock in the schedule":     {"node/sending/delivery/schedule/a.go", `package schedule; import "time"; var f = time.Now`, "time.Now"},
		"a Go package in deploy":      {"deploy/a.go", `package deploy`, `"deploy" may not contain Go code`},
		"raft in httpapi": {"httpapi/a.go",
			`package httpapi; import _ "github.com/hashicorp/raft"`, "may not import github.com/hashicorp/raft"},
		"HTTP in the spool": {"spool/a.go", `package spool; import _ "net/http/httptest"`, "may not import net/http/httptest"},
		"sleeping in a test": {"spool/a_test.go",
			`package spool; import "time"; func f() { time.Sleep(1) }`, "time.Sleep"},
		"a short form": {"spool/a_test.go", `package spool; import "testing"; var f = testing.Short`, "testing.Short"},
		"an undeclared full form": {"spool/a_test.go",
			`package spool; import "os"; var full = os.Getenv("BUCKET_RELAY_FULL")`, "BUCKET_RELAY_FULL"},
		"sleeping under another name": {"spool/a_test.go",
			`package spool; import t "time"; var f = t.Sleep`, "t.Sleep"},
		"rename outside spool/disk": {"spool/outbox.go",
			`package spool; import "os"; func f() { _ = os.Rename("a", "b") }`, "os.Rename"},
		"rename in spool/disk_linux.go": {"spool/disk_linux.go",
			`package spool; import "os"; func f() { _ = os.Rename("a", "b") }`, "os.Rename"},
		"write outside spool/disk": {"node/a.go",
			`package node; import "os"; var f = os.WriteFile`, "os.WriteFile"},
		"rename in bucket": {"spool/bucket/write.go",
			`package bucket; import "os"; func f() { _ = os.Rename("a", "b") }`, "os.Rename"},
		"rename in another file named disk.go": {"cmd/bucket-relay/disk.go",
			`package main; import "os"; func f() { _ = os.Rename("a", "b") }`, "os.Rename"},
		"rename in the benchmark, outside its reference copy": {"cmd/bucket-relay/internal/bench/relay.go",
			`package bench; import "os"; var f = os.Rename`, "os.Rename"},
		"a helper in the self-test": {"cmd/bucket-relay/internal/selftest/a.go",
			`package selftest; import _ "github.com/bucket-relay/bucket-relay/node/nodetest"`, "may not import node/nodetest"},
		"a socket error of Unix": {"node/a.go",
			`package node; var b = errors.Is(err, syscall.ECONNRESET)`, "use dial.Is"},
		"a raw rename": {"spool/outbox.go",
			`package spool; import "golang.org/x/sys/unix"; var f = unix.Renameat2`, "unix.Renameat2"},
		"a socket outside the machine":  {"node/a.go", `package node; import "net"; var d net.Dialer`, "net.Dialer: use the node's dial.Machine"},
		"a dialer without a machine":    {"httpapi/a.go", `package httpapi; var d = dial.Dialer{Timeout: 1}`, "From is missing"},
		"a delay that doubles in place": {"node/a.go", `package node; func f() { delay *= 2 }`, "delay grows by hand"},
		"a doubled field":               {"spool/a.go", `package spool; func f() { s.backoff = min(max(2*s.backoff, a), b) }`, "s.backoff grows by hand"},
		"a shifted delay":               {"node/a.go", `package node; var d = minBackoff << n`, "minBackoff grows by hand"},
		"an exit in a library":          {"node/a.go", `package node; import "os"; var f = os.Exit`, "os.Exit"},
		"a clock in the state":          {"fsm/a.go", `package fsm; import "time"; var f = time.Now`, "time.Now"},
		"a log.Fatal in package main":   {"cmd/bucket-relay/main.go", `package main; import "log"; var f = log.Fatalf`, "log.Fatalf"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			got, err := check(fstest.MapFS{c.file: {Data: []byte(c.src)}})
			if err != nil {
				t.Fatal(err)
			}
			if len(got) != 1 || !strings.Contains(got[0], c.want) || !strings.HasPrefix(got[0], c.file+":1:") {
				t.Errorf("got %q, want one finding in %s with %q", got, c.file, c.want)
			}
		})
	}
}

func TestCheckAcceptsAllowedCode(t *testing.T) {
	tree := fstest.MapFS{
		"spool/disk/dir_linux.go":    {Data: []byte(`package disk; import "golang.org/x/sys/unix"; var f = unix.Renameat2`)},
		"spool/disk/disktest/dir.go": {Data: []byte(`package disktest; import "os"; var f = os.Link`)},
		"cmd/x/bucket.go":            {Data: []byte(`package main; import _ "github.com/bucket-relay/bucket-relay/spool/bucket"`)},
		"spool/bucket/a.go":          {Data: []byte(`package bucket; import _ "github.com/bucket-relay/bucket-relay/spool"`)},
		"spool/inbox/a.go":           {Data: []byte(`package inbox; import _ "github.com/bucket-relay/bucket-relay/spool"`)},
		"spool/a_test.go":            {Data: []byte(`package spool; import "os"; var f = os.WriteFile`)},
		"cmd/x/main.go":              {Data: []byte(`package main; import "os"; import _ "github.com/bucket-relay/bucket-relay/node"; var f = os.Exit`)},
		"node/a.go":                  {Data: []byte(`package node; import "time"; import _ "github.com/bucket-relay/bucket-relay/spool"; var f = time.Sleep`)},
		"spool/b_test.go":            {Data: []byte(`package spool; import ("testing/synctest"; "time"); var f, g = synctest.Test, time.Sleep`)},
		"spool/retry/a.go":           {Data: []byte(`package retry; func f() { delay *= 2 }`)},
		"node/b.go":                  {Data: []byte(`package node; func f() { size *= 2; wait = 2 * interval; pause *= time.Second }`)},
		"spool/testdata/x.go":        {Data: []byte(`not go at all`)},
		".ci/x.go":                   {Data: []byte(`not go at all`)},
		"cmd/bucket-relay/internal/bench/limit.go": {Data: []byte(`package bench; import "golang.org/x/sys/unix"; var f = unix.Rename`)},
	}
	got, err := check(tree)
	if err != nil || len(got) > 0 {
		t.Errorf("got %q, %v; want nothing", got, err)
	}
}
