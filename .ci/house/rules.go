package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A ban forbids calls of some functions of a package in files that match where.
type ban struct {
	pkg    string   // import path
	names  []string // functions; a trailing * stands for any ending
	where  func(file string) bool
	reason string
}

var bans = []ban{
	{"time", []string{"Sleep"}, isTest,
		"tests wait for a condition with a deadline, or run under testing/synctest"},
	{"testing", []string{"Short"}, func(string) bool { return true }, useTier},
	{"os", []string{"Rename", "WriteFile", "Create", "CreateTemp", "Symlink", "Link"}, mustUseDisk,
		"write files through spool/disk, which makes them durable"},
	{"golang.org/x/sys/unix", []string{"Rename*", "Link*", "Symlink*"}, mustUseDisk,
		"write files through spool/disk, which makes them durable"},
	{"net", socketCalls, mustUseMachine, useMachine},
	{"os", []string{"Exit"}, belowMain, "only main ends the process"},
	{"log", []string{"Fatal*", "Panic*"}, func(string) bool { return true }, "return the error"},
	{"time", []string{"Now", "Since", "Until", "NewTimer", "NewTicker", "After*"}, isPure,
		"this package has no clock; the caller passes the time"},
}

const useTier = "declare the test's tier with package node/nodetest/tier, so that CI runs its full form"

func isTest(file string) bool { return strings.HasSuffix(file, "_test.go") }

// testHelpers lists the packages that all test code may import.
var testHelpers = []string{
	module + "/node/nodetest",
	module + "/node/nodetest/tier",
	module + "/node/nodetest/simnet",
	module + "/node/nodetest/wine",
}

// supportsTests reports whether file is a test or belongs to a helper package, such as disktest.
func supportsTests(file string) bool {
	isHelper := strings.HasSuffix(path.Dir(file), "test") || within(file, "node/nodetest/wine")
	isShipped := within(file, "cmd/bucket-relay/internal/selftest")
	return isTest(file) || (isHelper && !isShipped)
}

// mustUseDisk reports whether a file has to write through spool/disk.
func mustUseDisk(file string) bool {
	isDisk := matches("spool/disk/*.go", file) || matches("spool/disk/safepath/*.go", file)
	// The demo services and the comparisons use files like any other program.
	isUser := within(file, "cmd/bucket-demo") || within(file, "cmd/bucket-compare")
	// The benchmark's reference copy and its producer must be independent of the relay's code.
	limit := matches("cmd/bucket-relay/internal/bench/limit*.go", file)
	// The history syncs only at a start and a stop, and detects what a power cut has lost.
	history := matches("node/history/*.go", file)
	isExempt := isDisk || history || isUser || limit
	return !supportsTests(file) && !isExempt
}

func matches(pattern, file string) bool {
	ok, _ := path.Match(pattern, file)
	return ok
}

func belowMain(file string) bool {
	isProgram := within(file, "cmd") || within(file, "node/nodetest/wine/mock")
	main := isProgram && path.Base(file) == "main.go"
	return !isTest(file) && !main
}

func isPure(file string) bool {
	isPlanner := within(file, "node/sending/delivery/schedule") || within(file, "node/sending/delivery/balance")
	return !isTest(file) && (within(file, "fsm") || isPlanner || within(file, "node/sending/delivery/job"))
}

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
	area := areaOf(file)
	if _, ok := allowedImports[area]; !ok {
		report(parsed.Package, "%q may not contain Go code", area)
		return findings, nil
	}
	locals := make(map[string]string) // name in this file → import path
	for _, spec := range parsed.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return nil, err
		}
		locals[localName(spec, imported)] = imported
		if slices.Contains(testHelpers, imported) && supportsTests(file) {
			continue
		}
		if why := badImport(area, imported); why != "" {
			report(spec.Pos(), "%s", why)
		}
	}
	reportText := func(pos token.Pos, why string) { report(pos, "%s", why) }
	if !isTest(file) {
		checkConditions(parsed, reportText)
		checkStatements(parsed, reportText)
		checkPairs(parsed, reportText)
		checkLocks(file, parsed, reportText)
		checkFields(fset.File(parsed.Package), parsed, reportText)
		checkLineLengths(fset.File(parsed.Package), parsed, src, reportText)
	}
	ast.Inspect(parsed, func(n ast.Node) bool {
		if delay := doubledDelay(n); delay != nil && mustUseRetry(file) {
			report(delay.Pos(), "%s grows by hand: take the delay from package retry", types.ExprString(delay))
		}
		if text, ok := n.(*ast.BasicLit); ok && text.Value == `"BUCKET_RELAY_FULL"` && !within(file, "node/nodetest/tier") {
			report(text.Pos(), "BUCKET_RELAY_FULL: %s", useTier)
		}
		if owner := bypassedOwner(file, n); owner != "" {
			report(n.Pos(), "only %s may use this; ask that package", owner)
		}
		if omitsMachine(n) && mustUseMachine(file) {
			report(n.Pos(), "the field From is missing: %s", useMachine)
		}
		if missesWindowsError(file, n) {
			report(n.Pos(), "use dial.Is, because Windows has other numbers for the errors of sockets")
		}
		if why := badWording(file, n); why != "" {
			report(n.Pos(), "%s", why)
		}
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

// ownedTexts lists the beginnings of string literals that belong to one package.
var ownedTexts = map[string]string{
	`"systemctl"`:           "node/machine/service",
	`"journalctl"`:          "node/machine/service",
	`"getent"`:              "spool/disk/userdb",
	`"system.posix_acl`:     "spool/disk/perm",
	`"/proc/self/mountinfo`: "spool/disk/mount",
}

// bypassedOwner returns the package that a node should leave a question about the machine to, or "".
func bypassedOwner(file string, n ast.Node) string {
	if text, ok := n.(*ast.BasicLit); ok && !supportsTests(file) {
		for prefix, owner := range ownedTexts {
			cannotAsk := owner == "spool/disk/perm" && within(file, "spool/disk/safepath") // perm imports safepath
			if strings.HasPrefix(text.Value, prefix) && !within(file, owner) && !cannotAsk {
				return owner
			}
		}
	}
	return ""
}

func localName(spec *ast.ImportSpec, imported string) string {
	if spec.Name != nil {
		return spec.Name.Name
	}
	return path.Base(imported)
}

// inBubble reports whether a call is a sleep in a file that uses
// testing/synctest or simnet, where sleeping takes no real time. A helper that runs in a bubble
// cannot be recognized, so the whole file is exempt.
func inBubble(imports map[string]string, pkg, name string) bool {
	isSimulated := imports["synctest"] == "testing/synctest" || imports["simnet"] == module+"/node/nodetest/simnet"
	return pkg == "time" && name == "Sleep" && isSimulated
}

// badCall returns why a file may not use pkg.name, or "" if it may.
func badCall(file, pkg, name string) string {
	for _, b := range bans {
		if b.pkg == pkg && b.where(file) && slices.ContainsFunc(b.names, func(pattern string) bool {
			prefix, wild := strings.CutSuffix(pattern, "*")
			return name == prefix || (wild && strings.HasPrefix(name, prefix))
		}) {
			return b.reason
		}
	}
	return ""
}
