package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// testID identifies a top-level test.
type testID struct {
	pkg  string // import path
	name string
}

// String returns the directory and the name.
func (id testID) String() string { return shortName(id.pkg) + " " + id.name }

func shortName(pkg string) string {
	return strings.TrimPrefix(pkg, "github.com/bucket-relay/bucket-relay/")
}

// constraint says which builds contain a test's file.
type constraint int

const (
	everyBuild  constraint = iota
	rootBuild              // needs the build tag root
	wineBuild              // needs the build tag wine
	sharesBuild            // needs the build tag shares
	otherSystem            // is for another operating system
	noBuild                // has a build constraint that no pass satisfies
)

// sourceTest is a test, fuzz target or example in the source.
type sourceTest struct {
	testID
	dir        string // relative to the root, as an argument for go test
	constraint constraint
	inGate     bool     // the test calls tier.Gate
	callsQuick bool     // the test calls tier.Quick
	guarantees []string // the arguments of that call
}

var (
	moduleLine = regexp.MustCompile(`(?m)^module (\S+)`)
	testName   = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)
)

// findTests lists the tests below root. It reads the files instead of asking go list, so it also finds the
// tests that the go command would ignore.
func findTests(root string) ([]sourceTest, error) {
	goMod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	module := moduleLine.FindSubmatch(goMod)
	if err != nil || module == nil {
		return nil, fmt.Errorf("%s has no readable go.mod; run this in the root of the repository", root)
	}
	var tests []sourceTest
	err = fs.WalkDir(os.DirFS(root), ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || slices.Contains([]string{".git", "bin", "dist"}, file)):
			return fs.SkipDir
		case entry.IsDir() && file != "." && isModule(filepath.Join(root, file)): // make release-check tests the comparison
			return fs.SkipDir
		case entry.IsDir() || !strings.HasSuffix(file, "_test.go"):
			return nil
		}
		found, err := testsInFile(filepath.Join(root, file))
		dir := path.Dir(file)
		c := constraintOf(filepath.Join(root, file))
		for _, t := range found {
			t.pkg = path.Join(string(module[1]), dir)
			t.dir = "./" + dir
			t.constraint = c
			tests = append(tests, t)
		}
		return err
	})
	return tests, err
}

func isModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// testsInFile returns the tests of a file, without their location.
func testsInFile(file string) ([]sourceTest, error) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		return nil, err
	}
	var tests []sourceTest
	for _, decl := range parsed.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name != "TestMain" && testName.MatchString(f.Name.Name) {
			tests = append(tests, describeTest(f))
		}
	}
	// go test only compiles an example without an output comment, so the step check reports it.
	for _, example := range doc.Examples(parsed) {
		tests = append(tests, sourceTest{testID: testID{name: "Example" + example.Name}})
	}
	return tests, nil
}

// describeTest returns the name of a test function, and what the function declares in the source.
func describeTest(f *ast.FuncDecl) sourceTest {
	t := sourceTest{testID: testID{name: f.Name.Name}, inGate: findCall(f, "tier.Gate") != nil}
	quick := findCall(f, "tier.Quick")
	if quick == nil {
		return t
	}
	t.callsQuick = true
	for _, arg := range quick.Args[1:] {
		t.guarantees = append(t.guarantees, strings.Trim(types.ExprString(arg), `"`))
	}
	return t
}

// findCall returns the statement of f that calls the named function with arguments, or nil.
func findCall(f *ast.FuncDecl, name string) *ast.CallExpr {
	for _, s := range f.Body.List {
		statement, ok := s.(*ast.ExprStmt)
		if !ok {
			continue
		}
		call, ok := statement.X.(*ast.CallExpr)
		if ok && types.ExprString(call.Fun) == name && len(call.Args) > 0 {
			return call
		}
	}
	return nil
}

func constraintOf(file string) constraint {
	matches := func(system string, tags ...string) bool {
		ctx := build.Default
		ctx.GOOS = system
		ctx.BuildTags = tags
		ok, err := ctx.MatchFile(filepath.Split(file))
		return ok && err == nil
	}
	switch {
	case matches(runtime.GOOS):
		return everyBuild
	case matches(runtime.GOOS, "root"):
		return rootBuild
	case matches(runtime.GOOS, "wine"):
		return wineBuild
	case matches(runtime.GOOS, "shares"):
		return sharesBuild
	case matches("linux", "root", "wine", "shares") || matches("darwin", "root") || matches("windows", "root"):
		return otherSystem
	}
	return noBuild
}
