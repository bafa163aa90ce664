package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
)

const module = "github.com/bucket-relay/bucket-relay"

// arrows says which of our rooms each room may import, or which package of one; with
// an = in front the package alone, and none below it. A room that is not listed may not
// exist; a new arrow is a design decision. A folder within a room that is listed has
// arrows of its own.
var arrows = map[string][]string{
	"cmd":        {"node", "httpapi", "=spool", "spool/bucket", "spool/each"},
	"node":       {"httpapi", "membership", "spool", "fsm"},
	"httpapi":    {"fsm", "=spool"},
	"membership": {},
	"spool":      {}, // the values that the rooms below it and the wire share
	"fsm":        {},

	"node/keyring":  {},
	"node/config":   {"node/keyring", "node/routing", "spool", "fsm"},
	"node/datadir":  {},
	"node/history":  {"node/nodetest", "=spool"},
	"node/nodetest": {},
	"node/routing":  {"spool", "fsm"},
	"node/delivery": {"node/history", "node/routing", "httpapi", "spool", "fsm"},
	"node/network":  {"node/keyring", "node/config", "node/consensus", "node/datadir", "node/nodetest", "httpapi", "membership", "fsm"},
	"node/direct":   {"node/config", "node/delivery", "node/routing", "httpapi", "=spool", "fsm"},

	"spool/disk":   {"=spool"},
	"spool/inbox":  {"=spool", "spool/disk"},
	"spool/outbox": {"=spool", "spool/disk"},
	"spool/bucket": {"=spool", "spool/disk"},
	"spool/each":   {"=spool", "spool/disk", "spool/outbox/intake"},

	"spool/outbox/intake":   {"=spool", "spool/disk"},
	"spool/outbox/version1": {"=spool", "spool/disk"},

	"cmd/bucket-relay/console":  {},
	"cmd/bucket-relay/bench":    {"=node", "node/keyring", "spool/disk", "spool/outbox/intake"},
	"cmd/bucket-relay/importer": {"node/config", "node/routing", "=spool", "fsm"},

	"httpapi/transfer": {"httpapi", "=spool", "fsm"},
	"httpapi/wiretest": {},

	"node/consensus":        {"fsm"},
	"node/consensus/voters": {"fsm"},
	"node/consensus/wire":   {},
	"node/consensus/store":  {},
}

// reserved says which rooms alone may import a package or anything below it.
var reserved = map[string][]string{
	"github.com/hashicorp/memberlist":  {"membership"},
	"github.com/hashicorp/raft":        {"node", "fsm"},
	"github.com/hashicorp/raft-boltdb": {"node"},
	"github.com/spf13/cobra":           {"cmd"},
	"github.com/expr-lang/expr":        {"node/routing"},
	"github.com/goccy/go-yaml":         {"node/config", "httpapi/wiretest"},
	"github.com/golang-jwt/jwt":        {"node/keyring"},
	"go.etcd.io/bbolt":                 {"spool", "node"},
	"github.com/prometheus":            {"httpapi", "node", "cmd/bucket-relay/bench"},
	"net/http":                         {"httpapi", "node", "cmd"},
	"log/slog":                         {"httpapi", "node", "cmd", "spool", "membership"}, // fsm does not log
}

// A ban forbids calls of some functions of a package in files that match where.
type ban struct {
	pkg   string   // import path
	names []string // functions; a trailing * stands for any ending
	where func(file string) bool
	why   string
}

var bans = []ban{
	{"time", []string{"Sleep"}, isTest,
		"tests wait for a condition with a deadline, or run under testing/synctest"},
	{"os", []string{"Rename", "WriteFile", "Create", "CreateTemp", "Symlink", "Link"}, besidesDiskSeam,
		"files at rest are written through the spool's disk seam, which knows when they are durable"},
	{"golang.org/x/sys/unix", []string{"Rename*", "Link*", "Symlink*"}, besidesDiskSeam,
		"files at rest are written through the spool's disk seam, which knows when they are durable"},
	{"os", []string{"Exit"}, belowMain, "only main ends the process"},
	{"log", []string{"Fatal*", "Panic*"}, func(string) bool { return true }, "return the error"},
	{"time", []string{"Now", "Since", "Until", "NewTimer", "NewTicker", "After*"}, isReplicated,
		"the replicated state has no clock; times come in the command"},
}

func isTest(file string) bool { return strings.HasSuffix(file, "_test.go") }

// testHelpers is the package that all test code may import.
const testHelpers = module + "/node/nodetest"

// supportsTests reports whether file is a test or belongs to a helper package, such as disktest.
func supportsTests(file string) bool {
	return isTest(file) || strings.HasSuffix(path.Dir(file), "test")
}

func besidesDiskSeam(file string) bool {
	seam := matches("spool/disk/*.go", file)
	dataDir := file == "node/datadir/files.go"          // node.json and its like, which no spool holds
	demo := strings.HasPrefix(file, "cmd/bucket-demo/") // services, which use files as any service does
	// The durable copy that a relay is measured against, and the producer, are by
	// what they are for not of the spool.
	limit := matches("cmd/bucket-relay/bench/limit*.go", file)
	return !supportsTests(file) && !seam && !dataDir && !demo && !limit
}

func matches(pattern, file string) bool {
	ok, _ := path.Match(pattern, file)
	return ok
}

func belowMain(file string) bool {
	main := strings.HasPrefix(file, "cmd/") && path.Base(file) == "main.go"
	return !isTest(file) && !main
}

func isReplicated(file string) bool { return strings.HasPrefix(file, "fsm/") && !isTest(file) }

// checkFile returns the findings in one file, named by its path in the tree.
func checkFile(file string, src []byte) ([]string, error) {
	fset := token.NewFileSet()
	parsed, err := parser.ParseFile(fset, file, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var findings []string
	report := func(pos token.Pos, format string, args ...any) {
		findings = append(findings, fmt.Sprintf("%s: %s", fset.Position(pos), fmt.Sprintf(format, args...)))
	}
	room := roomOf(file)
	if _, ok := arrows[room]; !ok {
		report(parsed.Package, "%q is not one of the rooms", room)
		return findings, nil
	}
	locals := make(map[string]string) // name in this file → import path
	for _, spec := range parsed.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return nil, err
		}
		locals[localName(spec, imported)] = imported
		if imported == testHelpers && supportsTests(file) {
			continue
		}
		if why := badImport(room, imported); why != "" {
			report(spec.Pos(), "%s", why)
		}
	}
	ast.Inspect(parsed, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if x, ok := sel.X.(*ast.Ident); ok && !inBubble(locals, locals[x.Name], sel.Sel.Name) {
			if why := badCall(file, locals[x.Name], sel.Sel.Name); why != "" {
				report(sel.Pos(), "%s.%s: %s", x.Name, sel.Sel.Name, why)
			}
		}
		return true
	})
	return findings, nil
}

// roomOf returns the innermost folder of a file that has arrows, or else the outermost.
func roomOf(file string) string {
	top, _, _ := strings.Cut(file, "/")
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if _, ok := arrows[dir]; ok {
			return dir
		}
	}
	return top
}

func localName(spec *ast.ImportSpec, imported string) string {
	if spec.Name != nil {
		return spec.Name.Name
	}
	return path.Base(imported)
}

// badImport says why a room may not import a package, "" if it may.
func badImport(room, imported string) string {
	if ours, ok := strings.CutPrefix(imported, module+"/"); ok {
		if within(ours, room) || slices.ContainsFunc(arrows[room], func(to string) bool {
			only, exact := strings.CutPrefix(to, "=")
			return ours == only || !exact && within(ours, to)
		}) {
			return ""
		}
		return fmt.Sprintf("%s may not import %s: its arrows lead to {%s}", room, ours, strings.Join(arrows[room], ", "))
	}
	for prefix, rooms := range reserved {
		if within(imported, prefix) && !slices.ContainsFunc(rooms, func(to string) bool { return within(room, to) }) {
			return fmt.Sprintf("%s may not import %s", room, imported)
		}
	}
	return ""
}

// within reports whether a package is this one or lies below it.
func within(pkg, top string) bool { return pkg == top || strings.HasPrefix(pkg, top+"/") }

// inBubble reports whether a call is a sleep in a file that uses
// testing/synctest, where time passes at once. Helpers of a bubble look like any
// other function, so the whole file counts.
func inBubble(imports map[string]string, pkg, name string) bool {
	return pkg == "time" && name == "Sleep" && imports["synctest"] == "testing/synctest"
}

// badCall says why pkg.name may not be used in a file, "" if it may.
func badCall(file, pkg, name string) string {
	for _, b := range bans {
		if b.pkg == pkg && b.where(file) && slices.ContainsFunc(b.names, func(pattern string) bool {
			prefix, wild := strings.CutSuffix(pattern, "*")
			return name == prefix || wild && strings.HasPrefix(name, prefix)
		}) {
			return b.why
		}
	}
	return ""
}
