package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// maxMethods is the most methods that a type may have without an entry in recordedMethods.
const maxMethods = 80

// apiClient has one method for each route, so it grows with the API.
const apiClient = "httpapi.Client"

// recordedMethods has the number of methods of each type above maxMethods. A number may fall, and must not rise.
var recordedMethods = map[string]int{
	"cmd/bucket-relay/internal/setup.Change": 82,
	"node/config.Config":                     121,
	"node/network.Member":                    89,
	"node/network.Network":                   88,
	"node/sending/delivery.queue":            88,
	"spool/inbox.Inbox":                      100,
	"spool/outbox.Queue":                     111,
	"spool/outbox/intake.Finder":             96,
	"spool/connector/each.runner":            82,
}

// methodSets maps a type, written as DIRECTORY.NAME, to the names of its methods. A method that has a variant for
// each system counts once.
type methodSets map[string]map[string]bool

// checkMethods reports each large type of the tree whose number of methods differs from its record.
func checkMethods(tree fs.FS, recorded map[string]int) ([]string, error) {
	sets, err := readMethods(tree)
	if err != nil {
		return nil, err
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(sets)), maps.Keys(recorded))
	slices.Sort(names)
	var findings []string
	for _, name := range slices.Compact(names) {
		count := len(sets[name])
		if why := badMethodCount(count, recorded[name]); why != "" && name != apiClient {
			findings = append(findings, fmt.Sprintf("%s: the type has %d methods%s", name, count, why))
		}
	}
	return findings, nil
}

// badMethodCount returns the rest of the finding for a type, or "". record is 0 for a type without a record.
func badMethodCount(count, record int) string {
	limit := max(record, maxMethods)
	switch {
	case count > limit:
		return fmt.Sprintf(", and its limit is %d: give the new feature its own type", limit)
	case record > 0 && count <= maxMethods:
		return ": remove its record from .ci/house/methods.go"
	case count < record:
		return fmt.Sprintf(": lower its record of %d in .ci/house/methods.go", record)
	}
	return ""
}

// readMethods collects the methods that the tree declares outside its tests.
func readMethods(tree fs.FS) (methodSets, error) {
	sets := make(methodSets)
	err := fs.WalkDir(tree, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (isSkipped(file) || slices.Contains(buildOutput, file)) {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(file, ".go") || isTest(file) {
			return nil
		}
		src, err := fs.ReadFile(tree, file)
		if err != nil {
			return err
		}
		return sets.addFile(file, src)
	})
	return sets, err
}

func (sets methodSets) addFile(file string, src []byte) error {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, src, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, declaration := range parsed.Decls {
		method, ok := declaration.(*ast.FuncDecl)
		if !ok || method.Recv.NumFields() == 0 {
			continue
		}
		name := path.Dir(file) + "." + receiverName(method.Recv.List[0].Type)
		if sets[name] == nil {
			sets[name] = make(map[string]bool)
		}
		sets[name][method.Name.Name] = true
	}
	return nil
}

// receiverName returns the name of a receiver's type, without the star and the type parameters.
func receiverName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return receiverName(e.X)
	case *ast.IndexExpr:
		return receiverName(e.X)
	case *ast.IndexListExpr:
		return receiverName(e.X)
	}
	return nameOf(e)
}
