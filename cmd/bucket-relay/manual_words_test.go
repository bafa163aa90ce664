package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A vocabulary is a set of words that commands print, and the place where the manual defines them.
type vocabulary struct {
	dir string // a pattern for the packages, relative to the repository
	// declarations matches the names of the constants or functions whose string literals are read.
	declarations string
	// word matches a literal that has a word, which is its first group. By default it is the whole literal.
	word string
	// sections are "PAGE#HEADING". Each word must be in the first column of a table in one of them.
	sections []string
}

var (
	stateSections = []string{"reference/commands.md#States"}
	codeSections  = []string{"reference/commands.md#Codes", "reference/failures.md#Dead letters", "reference/each-and-fetch.md#Server failures"}
)

var vocabularies = []vocabulary{
	{dir: "httpapi", declarations: `^Role[A-Z]`, sections: []string{"reference/commands.md#Roles"}},
	{dir: "httpapi", declarations: `^(Status|Target)[A-Z]`, sections: stateSections},
	{dir: "membership", declarations: `^State[A-Z]`, sections: stateSections},
	{dir: "fsm", declarations: `^State[A-Z]`, sections: stateSections},
	{dir: "node/status/notify", declarations: `^Status[A-Z]`, sections: stateSections},
	{dir: "cmd/bucket-relay/internal/cli/view", declarations: `^(TokenState|tokenLeft)$`, word: `^([a-z ]+)$`, sections: stateSections},
	{dir: "cmd/bucket-relay/internal/commands/clustercmd", declarations: `^printCollectors$`, word: `^, ([a-z ]+?)(?: for )?$`, sections: stateSections},
	{dir: "cmd/bucket-relay/internal/cli/view", declarations: `^Host$`, word: `^, (.+)$`, sections: stateSections},
	{dir: "fsm", declarations: `^Mode[A-Z]`, sections: []string{"tutorials/concepts.md#Clusters"}},
	{dir: "node/keyring", declarations: `^Scope[A-Z]`, word: `^([a-z]+):?$`, sections: []string{"tasks/security.md#Tokens"}},
	{dir: "httpapi", declarations: `^Step[A-Z]`, sections: codeSections},
	{dir: "httpapi/transfer/link", declarations: `^Code[A-Z]`, sections: codeSections},
	{dir: "node/sending/delivery", declarations: `^code[A-Z]`, sections: codeSections},
	{dir: "spool", declarations: `^Code[A-Z]`, sections: codeSections},
	{dir: "spool/connector/fetch", declarations: `^Outcome$`, sections: codeSections},
	{dir: "spool/outbox", declarations: `^Code[A-Z]`, sections: codeSections},
	{dir: "spool/connector/each", declarations: `^(Cause|Outcome)$`, sections: codeSections},
}

// The manual must define every state, role, scope and code that the source code declares.
func TestManualDefinesPrintedWords(t *testing.T) {
	tier.Quick(t)
	t.Parallel()
	for _, v := range vocabularies {
		defined := definedWords(t, v.sections...)
		words := v.words(t)
		if len(words) == 0 {
			t.Errorf("%s has no words in declarations that match %s", v.dir, v.declarations)
		}
		for _, word := range words {
			if !defined[word] {
				t.Errorf("%s has the word %q, which is not defined in %s", v.dir, word, strings.Join(v.sections, " or "))
			}
		}
	}
}

// words reads the vocabulary from the source code. A constant also matches by the name of its type.
func (v vocabulary) words(t *testing.T) []string {
	t.Helper()
	wanted, word := regexp.MustCompile(v.declarations), regexp.MustCompile(cmp.Or(v.word, `^(.+)$`))
	var words []string
	collect := func(n ast.Node) bool {
		if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			text, _ := strconv.Unquote(literal.Value) // the parser has checked the literal
			if m := word.FindStringSubmatch(text); m != nil {
				words = append(words, m[1])
			}
		}
		return true
	}
	for _, file := range mustParsePackage(t, filepath.Join("..", "..", v.dir)) {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if wanted.MatchString(n.Name.Name) {
					ast.Inspect(n, collect)
				}
				return false
			case *ast.ValueSpec:
				if typ, ok := n.Type.(*ast.Ident); wanted.MatchString(n.Names[0].Name) || ok && wanted.MatchString(typ.Name) {
					ast.Inspect(n, collect)
				}
			}
			return true
		})
	}
	return words
}

// mustParsePackage parses the Go files of a directory, except for its tests.
func mustParsePackage(t *testing.T, dir string) []*ast.File {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var files []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

// definedWords returns the words in backticks in the first column of the sections' tables.
// The scope send is written as its flag, `--send CLUSTER`.
func definedWords(t *testing.T, sections ...string) map[string]bool {
	t.Helper()
	firstCell, quoted := regexp.MustCompile(`(?m)^\| [^|]*`), regexp.MustCompile("`(?:--)?([^`]+?)(?: CLUSTER)?`")
	defined := map[string]bool{}
	for _, section := range sections {
		name, heading, _ := strings.Cut(section, "#")
		page, err := os.ReadFile("../../deploy/manual/" + name)
		if err != nil {
			t.Fatal(err)
		}
		_, text, found := strings.Cut(string(page), "\n## "+heading+"\n")
		if !found {
			t.Fatalf("%s has no section %q", name, heading)
		}
		text, _, _ = strings.Cut(text, "\n## ")
		for _, cell := range firstCell.FindAllString(text, -1) {
			for _, m := range quoted.FindAllStringSubmatch(cell, -1) {
				defined[m[1]] = true
			}
		}
	}
	return defined
}
