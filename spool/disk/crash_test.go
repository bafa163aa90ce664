package disk

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// Every declared crash point must be used, and every used crash point must be declared. Otherwise
// the kill tests would cover less than they seem to.
func TestEveryCrashPointIsUsed(t *testing.T) {
	fset := token.NewFileSet()
	values := map[string]CrashPoint{} // by the constant's name
	crossed := map[string][]string{}  // positions of the calls, by the constant's name
	for _, f := range parseSources(t, fset) {
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				if id, ok := n.Type.(*ast.Ident); ok && id.Name == "CrashPoint" {
					lit := n.Values[0].(*ast.BasicLit)
					values[n.Names[0].Name] = CrashPoint(strings.Trim(lit.Value, `"`))
				}
			case *ast.CallExpr:
				if name := fromDisk(n.Fun); name != "Crash" {
					return true
				}
				at := fset.Position(n.Pos()).String()
				arg := fromDisk(n.Args[0])
				if arg == "" {
					t.Errorf("%s: the argument of Crash must be a constant of package disk", at)
					return true
				}
				crossed[arg] = append(crossed[arg], at)
			}
			return true
		})
	}
	for name := range values {
		if len(crossed[name]) == 0 {
			t.Errorf("no code uses %s", name)
		}
	}
	for name, at := range crossed {
		if _, ok := values[name]; !ok {
			t.Errorf("%s: %s is not a crash point", at, name)
		}
	}
}

// fromDisk returns Name for an expression disk.Name, and "" otherwise.
func fromDisk(e ast.Expr) string {
	sel, ok := e.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if pkg, ok := sel.X.(*ast.Ident); !ok || pkg.Name != "disk" {
		return ""
	}
	return sel.Sel.Name
}

// parseSources parses the non-test files of spool and its subpackages.
func parseSources(t *testing.T, fset *token.FileSet) []*ast.File {
	t.Helper()
	var out []*ast.File
	err := filepath.WalkDir("..", func(path string, de fs.DirEntry, err error) error {
		if err != nil || de.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		out = append(out, f)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
