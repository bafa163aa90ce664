package datadir

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// namesInCode returns the values of a file's string constants whose names match a pattern. It parses the
// source, so that it also finds a constant that is added later.
func namesInCode(t *testing.T, path, pattern string) (names []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	isEntry := regexp.MustCompile(pattern).MatchString
	for node := range ast.Preorder(file) {
		spec, ok := node.(*ast.ValueSpec)
		if !ok || !isEntry(spec.Names[0].Name) {
			continue
		}
		name, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(spec.Names[0].Name, "Dir") {
			name += "/"
		}
		names = append(names, name)
	}
	return names
}

// namesInManual returns the entries that the manual lists below DATA_DIR/.
func namesInManual(t *testing.T) (names []string) {
	t.Helper()
	page, err := os.ReadFile("../../../deploy/manual/reference/on-disk.md")
	if err != nil {
		t.Fatal(err)
	}
	_, list, _ := strings.Cut(string(page), "DATA_DIR/")
	list, _, _ = strings.Cut(list, "```")
	for _, entry := range regexp.MustCompile(`(?m)^  (\S+)`).FindAllStringSubmatch(list, -1) {
		names = append(names, entry[1])
	}
	return names
}

// The manual lists the secrets and the subdirectories. The other files are internal.
func TestManualListsTheDataDirectory(t *testing.T) {
	renewedToken := namesInCode(t, "../../config/token.go", `^RenewedTokenFile$`)
	known := slices.Concat(namesInCode(t, "files.go", `^[A-Z].*(File|Dir)$`), renewedToken)
	listed := namesInManual(t)
	for _, name := range listed {
		if !slices.Contains(known, name) {
			t.Errorf("deploy/manual/reference/on-disk.md lists %s, which the code lacks", name)
		}
	}
	for _, name := range slices.Concat(namesInCode(t, "files.go", `TokenFile$|^ClientFile$|^[A-Z].*Dir$`), renewedToken) {
		if !slices.Contains(listed, name) {
			t.Errorf("deploy/manual/reference/on-disk.md lacks %s", name)
		}
	}
}
