package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// goName matches a quoted name such as `node.Open` or `delivery.queue.loop`. The groups are the name and its package.
var goName = regexp.MustCompile("`(([a-z]+)(?:\\.[A-Za-z]+){1,2})`")

func TestTourNamesOnlyExistingDeclarations(t *testing.T) {
	t.Parallel()
	tour, err := os.ReadFile("../../deploy/manual/internals/tour.md")
	if err != nil {
		t.Fatal(err)
	}
	names := goName.FindAllStringSubmatch(string(tour), -1)
	if len(names) == 0 {
		t.Fatal("the tour names no function")
	}
	packages := map[string]bool{}
	for _, name := range names {
		packages[name[2]] = true
	}
	declared := mustListDeclarations(t, packages)
	for _, name := range names {
		if !declared[name[1]] {
			t.Errorf("the tour names %s, which does not exist", name[1])
		}
	}
}

// mustListDeclarations returns the functions, types and methods in the directories with the given names.
func mustListDeclarations(t *testing.T, packages map[string]bool) map[string]bool {
	t.Helper()
	declared := map[string]bool{}
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		isSource := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if err != nil || !isSource || !packages[filepath.Base(filepath.Dir(path))] {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(node ast.Node) bool {
			if name := declaredName(node); name != "" {
				declared[file.Name.Name+"."+name] = true
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return declared
}

// declaredName returns the name of a type or function, "Type.method" for a method, or "".
func declaredName(node ast.Node) string {
	switch decl := node.(type) {
	case *ast.TypeSpec:
		return decl.Name.Name
	case *ast.FuncDecl:
		if decl.Recv == nil {
			return decl.Name.Name
		}
		receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(decl.Recv.List[0].Type), "*"), "[")
		return receiver + "." + decl.Name.Name
	}
	return ""
}
