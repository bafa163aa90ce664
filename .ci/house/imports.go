package main

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

const module = "github.com/bucket-relay/bucket-relay"

// allowedImports lists the packages of this module that each area may import. An area is a listed
// directory with its unlisted subdirectories, and may always import its own packages. [covers] says
// which packages an entry stands for. A new entry is a design decision: explain it in the area's DESIGN.md.
var allowedImports = map[string][]string{
	"cmd": {
		"node", "httpapi", "=spool", "spool/bucket", "spool/copydir", "spool/connector/each", "spool/connector/fetch",
		"spool/connector/remote", "spool/connector/remote/sftp", "spool/connector/remote/s3",
		"spool/connector/remote/remotetest",
	},
	"node":       {"httpapi", "membership", "spool", "fsm"},
	"httpapi":    {"fsm", "=spool"},
	"membership": {},
	"spool":      {},
	"fsm":        {},

	"cmd/bucket-compare": {"node/nodetest/wan"}, // a separate module, which runs the relay as a program

	"cmd/bucket-relay/internal/cli/console": {"=spool"}, // for spool/message
	"cmd/bucket-relay/systemtest": { // simulated sites implement network.Host, and send and receive files
		"node", "httpapi", "=spool", "spool/bucket", "spool/connector/each", "spool/connector/fetch",
		"spool/connector/remote", "spool/inbox", "fsm", "spool/connector/remote/remotetest", "cmd/bucket-relay/internal/releasetest",
	},
	"cmd/bucket-relay/internal/bench": {"cmd/bucket-relay/internal/cli/console", "=node", "node/keyring", "spool/disk", "spool/outbox/intake"},
	"cmd/bucket-relay/internal/selftest": { // exercises the node's own code
		"cmd/bucket-relay/internal/cli/console", "node/machine/service", "=spool", "spool/disk", "spool/inbox",
		"=spool/outbox", "spool/outbox/intake", "spool/copydir",
	},
	"cmd/bucket-relay/internal/send": { // only a test imports spool/inbox
		"node/config", "node/sending/httplink", "node/config/routing", "httpapi", "=spool", "spool/disk", "spool/inbox",
		"fsm",
	},
	"cmd/bucket-relay/internal/setup": {
		"node/config", "node/machine/datadir", "node/keyring", "node/config/preflight", "node/machine/service",
		"node/network/site", "=spool", "=spool/disk", "spool/copydir", "=spool/inbox", "=spool/outbox", "=httpapi", "fsm",
	},
	"cmd/bucket-relay/internal/importer":       {"node/config", "node/config/routing", "=spool", "fsm"},
	"cmd/bucket-relay/internal/setup/instance": {"cmd", "node", "httpapi", "=spool"},
	"cmd/bucket-relay/internal/setup/launch":   {"cmd", "node", "httpapi", "=spool"},
	"cmd/bucket-relay/internal/setup/rotation": {"cmd", "node", "httpapi", "=spool"},
	"cmd/bucket-relay/internal/work": { // only a test imports disktest
		"cmd/bucket-relay/internal/setup", "cmd/bucket-relay/internal/setup/launch", "node", "httpapi", "=spool", "=spool/inbox",
		"spool/connector/each", "=spool/disk", "spool/disk/disktest", "fsm",
	},

	// The parts of a node, each after the parts that it imports. None imports package node.
	"node/nodetest":           {},
	"node/nodetest/simnet":    {"httpapi/dial"},
	"node/nodetest/ordertest": {"node", "httpapi", "spool", "fsm"},
	"node/keyring":            {"=spool", "httpapi/dial", "fsm"},
	"node/machine/datadir":    {"=spool", "=spool/disk"}, // for the lock
	"node/machine/service":    {"=spool"},                // for spool/message
	"node/config/sendwindow":  {},
	"node/health":             {"=spool"},
	"node/history":            {"=spool", "=spool/disk", "=spool/outbox"},
	"node/internal/display":   {"=httpapi", "=spool", "fsm"},
	"node/config/routing":     {"spool", "fsm"},
	"node/config": {
		"node/config/sendwindow", "node/keyring", "node/config/routing", "node/machine/service", "=httpapi/dial", "spool", "fsm",
	},
	"node/config/preflight": { // only a test imports keyring
		"node/config", "node/machine/datadir", "node/keyring", "node/machine/service", "httpapi/dial", "=spool", "=spool/disk",
		"spool/outbox/intake",
	},
	"node/sending/httplink":          {"node/nodetest/linktest", "httpapi", "spool"},
	"node/nodetest/linktest":         {"httpapi", "spool"},
	"node/sending/delivery/schedule": {},
	"node/sending/delivery/balance":  {"spool"},
	"node/sending/delivery/job":      {"spool"},
	"node/sending/delivery": {
		"node/config/sendwindow", "node/history", "httpapi/transfer/link", "httpapi/transfer/patch",
		"node/config/routing", "spool", "fsm", "node/sending/delivery/schedule", "node/sending/delivery/balance", "spool/longlock",
		"node/sending/delivery/job",
	},
	"node/network/consensus/voters": {"fsm"},
	"node/network/consensus/wire":   {},
	"node/network/consensus/store":  {},
	"node/network/consensus":        {"fsm", "node/network/consensus/wire", "node/network/consensus/voters", "node/network/consensus/store"},
	"node/internal/apierror":        {"node/network/consensus", "=httpapi", "fsm"},
	"node/network/release":          {"=httpapi", "=spool", "fsm"},
	"node/network/naming":           {"node/config", "node/machine/datadir", "=httpapi", "fsm"},
	"node/access": {
		"node/internal/apierror", "node/config", "node/machine/datadir", "node/keyring", "httpapi", "=spool",
		"spool/disk", "fsm",
	},
	"node/network/fleet": {
		"node/internal/apierror", "node/internal/display", "node/network/naming", "node/access", "node/config",
		"node/network/consensus", "node/machine/datadir", "node/keyring", "httpapi", "membership", "=spool", "fsm",
		"node/network/release",
	},
	"node/network/site": { // only a test imports datadir
		"node/access", "node/config", "node/machine/datadir", "node/keyring", "httpapi", "=spool", "fsm",
	},
	"node/network/generation": {"node/network/consensus", "node/machine/datadir", "httpapi", "=spool", "fsm", "node/network/consensus/voters"},
	"node/network": {
		"node/internal/apierror", "node/internal/display", "node/network/naming", "node/access", "node/config",
		"node/network/consensus", "node/machine/datadir", "node/network/fleet", "node/network/generation",
		"node/network/release",
		"node/keyring", "node/network/site", "httpapi", "membership", "=spool", "fsm", "node/network/consensus/voters",
	},
	"node/network/offline": {
		"node/network/consensus", "node/machine/datadir", "node/keyring", "httpapi", "spool", "fsm",
		"node/network/consensus/voters",
	},
	"node/machine/diskguard":  {"node/machine/datadir", "node/health", "=spool", "=spool/disk"},
	"node/status/backupcheck": {"node/machine/datadir", "node/health", "node/keyring", "httpapi", "=spool", "fsm"},
	"node/history/deadletter": {"node/internal/display", "node/history", "httpapi", "spool"},
	"node/history/trace":      {"node/history", "httpapi", "spool"},
	"node/status/notify": {
		"node/internal/display", "node/config", "node/machine/datadir", "node/health", "node/status", "httpapi",
		"=spool",
	},
	"node/status/chain": {"httpapi", "=spool", "fsm"},
	"node/status/query": {
		"node/internal/display", "node/history", "node/network", "node/history/trace", "node/status/chain", "httpapi", "=spool",
	},
	"node/status/expect": { // only a benchmark imports history
		"node/config/sendwindow", "node/config", "node/health", "node/history", "node/status/query", "httpapi",
		"=spool", "=spool/outbox", "fsm",
	},
	"node/sending": {
		"node/config/sendwindow", "node/config", "node/machine/datadir", "node/history/deadletter",
		"node/sending/delivery", "node/health", "node/history", "node/sending/httplink", "node/network",
		"node/config/routing", "node/network/site", "node/history/trace", "node/machine/diskguard", "httpapi", "spool",
		"fsm",
	},
	"node/receiving": {
		"node/access", "node/config", "node/machine/datadir", "node/history/deadletter", "node/health", "node/history",
		"node/keyring", "node/network", "node/history/trace", "node/machine/diskguard", "httpapi", "spool", "fsm",
	},
	"node/status": {
		"node/internal/display", "node/config", "node/sending/delivery", "node/health", "node/history", "node/keyring",
		"node/network", "node/receiving", "node/sending", "node/machine/diskguard", "httpapi", "spool", "fsm",
	},

	"spool/await":           {},
	"spool/retry":           {},
	"spool/longlock":        {},
	"spool/disk/safepath":   {"=spool"}, // for spool/message
	"spool/disk/userdb":     {},
	"spool/disk/perm":       {},
	"spool/disk/mount":      {"=spool", "=spool/disk"},
	"spool/message":         {},
	"spool/disk":            {"=spool"},
	"spool/inbox":           {"=spool", "spool/disk"},
	"spool/outbox":          {"=spool", "spool/disk", "spool/outbox/versions", "spool/outbox/intake", "spool/outbox/loan"},
	"spool/outbox/loan":     {"=spool", "spool/disk"},
	"spool/outbox/intake":   {"=spool", "spool/disk"},
	"spool/outbox/versions": {"=spool", "spool/disk"},
	"spool/bucket":          {"=spool", "spool/disk"},
	"spool/connector/each": { // a plain directory for results is opened as an inbox
		"=spool", "=spool/inbox", "spool/disk", "spool/outbox/intake", "spool/connector", "=spool/connector/remote",
		"spool/connector/remote/remotetest",
	},
	"spool/connector/fetch": {
		"=spool", "spool/disk", "=spool/outbox", "spool/outbox/intake", "spool/connector", "=spool/connector/remote",
		"spool/connector/remote/remotetest",
	},
	"spool/copydir": {
		"=spool", "spool/disk", "=spool/outbox", "spool/outbox/intake", "spool/outbox/loan", "spool/connector",
		"=spool/connector/remote",
	},
	"spool/connector": {"=spool", "spool/disk", "spool/outbox/intake", "=spool/connector/remote"},

	"spool/connector/remote": { // only the conformance suite imports copydir
		"=spool", "spool/disk", "spool/copydir", "spool/connector/remote/remotetest",
	},
	"spool/connector/remote/s3":   {"=spool", "=spool/connector/remote"},
	"spool/connector/remote/sftp": {"=spool", "=spool/connector/remote"},
	"spool/connector/remote/remotetest": {
		"spool/connector/remote", "node/nodetest", "spool/connector/remote/sftp", "spool/connector/remote/s3",
	},

	"httpapi/dial/proxy":       {"httpapi/dial"},
	"httpapi/dial/tunnel":      {"httpapi", "=spool", "fsm"},
	"httpapi/dial":             {},
	"httpapi/transfer/patch":   {"=spool"},
	"httpapi/transfer/link":    {"=spool", "fsm"},
	"httpapi/transfer":         {"httpapi", "=spool", "fsm"}, // see httpapi/transfer/link/DESIGN.md
	"httpapi/apitest/wiretest": {"httpapi/dial"},
}

// machineOwners answer the questions about the machine. Every area except fsm may import them.
var machineOwners = []string{"spool/disk/safepath", "spool/disk/userdb", "spool/disk/perm", "spool/disk/mount"}

// waitOwners have the delays, the sleeps and the mutex for long waits. Every area except fsm may import them.
var waitOwners = []string{"spool/retry", "spool/await", "spool/longlock"}

// reserved lists the only areas that may import a library or its subpackages.
var reserved = map[string][]string{
	"github.com/hashicorp/memberlist":  {"membership"},
	"github.com/hashicorp/raft":        {"node", "fsm"},
	"github.com/hashicorp/raft-boltdb": {"node"},
	"github.com/spf13/cobra":           {"cmd"},
	"github.com/expr-lang/expr":        {"node/config/routing"},
	"github.com/goccy/go-yaml":         {"node/config", "httpapi/apitest/wiretest"},
	"github.com/golang-jwt/jwt":        {"node/keyring"},
	"github.com/aws":                   {"spool/connector/remote/s3", "spool/connector/remote/remotetest"},
	"github.com/minio":                 {"spool/connector/remote/s3"},
	"github.com/pkg/sftp":              {"spool/connector/remote/sftp", "spool/connector/remote/remotetest"},
	"go.etcd.io/bbolt":                 {"spool", "node"},
	"github.com/prometheus":            {"httpapi", "node", "cmd/bucket-relay/internal/bench"},
	"os/user": {
		"spool/disk/userdb", "cmd/bucket-compare", "cmd/bucket-relay/systemtest", "spool/connector/remote/remotetest",
	},
	"net/http": {"httpapi", "node", "cmd", "spool/connector/each", "spool/connector/remote"},
	"log/slog": {"httpapi", "node", "cmd", "spool", "membership"}, // fsm does not log
}

// areaOf returns the innermost listed directory of a file, or else its top-level directory.
func areaOf(file string) string {
	top, _, _ := strings.Cut(file, "/")
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if _, ok := allowedImports[dir]; ok {
			return dir
		}
	}
	return top
}

// badImport returns why an area may not import a package, or "" if it may.
func badImport(area, imported string) string {
	if ours, ok := strings.CutPrefix(imported, module+"/"); ok {
		isShared := slices.Contains(machineOwners, ours) || slices.Contains(waitOwners, ours)
		if isShared && area != "fsm" {
			return ""
		}
		if ours == "spool/message" && area != ours { // a part of spool.Condition
			ours = "spool"
		}
		isAllowed := slices.ContainsFunc(allowedImports[area], func(entry string) bool { return covers(entry, ours) })
		if isAllowed || covers(area, ours) {
			return ""
		}
		return fmt.Sprintf("%s may not import %s; allowed are {%s}", area, ours, strings.Join(allowedImports[area], ", "))
	}
	for prefix, areas := range reserved {
		if within(imported, prefix) && !slices.ContainsFunc(areas, func(allowed string) bool { return within(area, allowed) }) {
			return fmt.Sprintf("%s may not import %s", area, imported)
		}
	}
	return ""
}

// covers reports whether an entry of allowedImports stands for pkg. An entry that starts with "=" is one package.
// A top-level directory is its whole tree. Any other entry excludes the areas below it, so that grouping
// packages by subject allows no further import.
func covers(entry, pkg string) bool {
	if only, isExact := strings.CutPrefix(entry, "="); isExact {
		return pkg == only
	}
	inInnerArea := len(areaOf(pkg+"/doc.go")) > len(entry)
	return within(pkg, entry) && (slices.Contains(topLevel, entry) || !inInnerArea)
}

// within reports whether pkg is top or one of its subpackages.
func within(pkg, top string) bool { return pkg == top || strings.HasPrefix(pkg, top+"/") }
