package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file keeps programs independent of the wording of reasons and remedies, and keeps commands out of plain strings.

const useStructure = "do not match the text of a reason or remedy; use the condition's code or detail"

var (
	// sentenceName matches the fields and variables that hold a reason or a remedy.
	sentenceName = regexp.MustCompile(`^(Reason|Remedy|Why|reason|remedy)$`)
	// matcherName matches the functions of strings and regexp that search a text for another.
	matcherName    = regexp.MustCompile(`^(Contains|Has(Prefix|Suffix)|Cut\w*|(Last)?Index|Split\w*|Trim(Prefix|Suffix)|Replace\w*|MatchString|Find\w*String\w*)$`)
	conditionField = regexp.MustCompile(`\.Remedy$|\b(c|i|issue|fault|[cC]ondition)\.Reason$`)
	scriptMatch    = regexp.MustCompile(`\b(reason|remedy|why)\??\.(includes|startsWith|endsWith|indexOf|match|replace|search|split)|\.(test|exec)\([\w.?]*\b(reason|remedy|why)\)`)
)

const useCommand = "do not spell a command in a string; use message.Run or its relatives in message.Format or message.Errorf"

var (
	// spelledCommand matches a command in quotation marks, one after a colon or a verb, and a quoted one without the
	// program's name.
	spelledCommand = regexp.MustCompile("[`'](sudo )?bucket-relay |(sudo|[Rr]un|:) bucket-relay |^(sudo )?bucket-relay ($|%)|" +
		"bucket-relay (add|check|close|cluster|collectors|dead|drain|grant|history|import|init|invite|join|key|leave|members|queue|reload|resume|sites|spools|status|token|trace)\\b|" +
		"`(dead|queue|sites|token|collectors) [a-z]|`(history|members|sites|spools|trace)`")
	// connectorName matches the names of the programs that run beside a node. They are nouns, and no steps: only the
	// operator knows their arguments.
	connectorName = regexp.MustCompile("`bucket-relay (each|each --ordered|fetch|work)`")
)

// withoutStructure lists the files whose texts cannot have structure, with the reasons.
var withoutStructure = map[string]string{
	"httpapi/admin/metrics/families.go":     "the help of a metric is constant text in Prometheus's format",
	"node/internal/display/stored.go":       "its pattern finds the collector in a stored command",
	"node/keyring/ca.go":                    "the name of a certificate authority only looks like the start of a command",
	"spool/connector/each/lost.go":          "a dead letter stores its reason as a sentence",
	"spool/connector/remote/sftp/upload.go": "a dead letter stores its reason as a sentence",
}

// spellsCommand reports whether a literal below cmd has a command as plain text. Only the command line knows its reader.
func spellsCommand(file string, literal *ast.BasicLit) bool {
	if within(file, "cmd") || withoutStructure[file] != "" || literal.Kind != token.STRING {
		return false
	}
	text, _ := strconv.Unquote(literal.Value) // the parser has accepted it
	return spelledCommand.MatchString(connectorName.ReplaceAllString(text, ""))
}

// conditionAreas create conditions. An assignment there would leave a condition's Detail with the former text.
var conditionAreas = []string{
	"node/sending/delivery", "node/machine/diskguard", "node/status/expect",
	"node/network/fleet", "node/health", "node/receiving", "node/sending", "node/network/site",
}

// readsReleasedText lists the files that may match the sentences of released versions, whose wording is fixed. Each
// entry says what depends on the match. A better hint is not a sufficient reason.
var readsReleasedText = map[string]string{
	"cmd/bucket-relay/internal/commands/setupcmd/released.go": "the exit code of add",
	"httpapi/released.go":               "a caller that may only read must not see a command's output",
	"node/internal/display/released.go": "a queue must not be dropped on the wrong node",
	"node/status/notify/released.go":    "a webhook must not get the recovery of a problem that lasts",
	"spool/results.go":                  "the reason of a failed job is a value of the protocol, and names the stage",
}

// badWording returns why a file may not have a node of the syntax tree, or "" if it may.
func badWording(file string, n ast.Node) string {
	if supportsTests(file) || readsReleasedText[file] != "" {
		return ""
	}
	switch n := n.(type) {
	case *ast.BasicLit:
		if spellsCommand(file, n) {
			return useCommand
		}
	case *ast.CallExpr:
		if fun, ok := n.Fun.(*ast.SelectorExpr); ok && matcherName.MatchString(fun.Sel.Name) && len(n.Args) > 0 && isSentence(n.Args[0]) {
			return useStructure
		}
	case *ast.BinaryExpr:
		text, ok := n.Y.(*ast.BasicLit)
		isText := ok && text.Kind == token.STRING && text.Value != `""`
		isComparison := n.Op == token.EQL || n.Op == token.NEQ
		if isText && isComparison && isSentence(n.X) {
			return useStructure
		}
	case *ast.AssignStmt:
		if slices.Contains(conditionAreas, areaOf(file)) && slices.ContainsFunc(n.Lhs, isSentenceField) {
			return "change a condition with SetReason or SetRemedy, which keep its structure"
		}
	}
	return ""
}

func isSentence(e ast.Expr) bool {
	if sel, ok := e.(*ast.SelectorExpr); ok {
		e = sel.Sel
	}
	name, ok := e.(*ast.Ident)
	return ok && sentenceName.MatchString(name.Name)
}

// isSentenceField recognizes a condition by its usual names, because events and dead letters have a Reason too.
func isSentenceField(e ast.Expr) bool { return conditionField.MatchString(types.ExprString(e)) }

// checkScript returns the findings in a JavaScript file.
func checkScript(file string, src []byte) (findings []string) {
	for i, line := range strings.Split(string(src), "\n") {
		if scriptMatch.MatchString(line) {
			findings = append(findings, fmt.Sprintf("%s:%d: %s", file, i+1, useStructure))
		}
	}
	return findings
}
