package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestQuickPassRunsTheCoreAndTheDeclaredTests(t *testing.T) {
	m := newModule(t)
	m.writeTests(`
		func TestDeclared(t *testing.T) { tier.Quick(t, "No loss"); if tier.IsQuickRun(t) { ran(t, 1) } else { ran(t, 5) } }
		func TestStandard(t *testing.T) { ran(t) }
		func TestInGate(t *testing.T) { tier.Full(t); tier.Gate(t); ran(t) }`)
	m.write("fsm/fsm_test.go", "package fsm\nimport \"testing\"\nfunc TestCore(*testing.T) {}")
	m.write("b/b_test.go", "package b\nimport \"testing\"\nfunc TestOther(*testing.T) {}")

	output := m.want("quick summary", true, "ok m/fsm", "The slowest packages:", "2 quick tests passed.",
		"most of the other 2 tests", "1 test of power cuts")
	m.wantRan("TestDeclared[1]")
	if strings.Contains(output, "m/b") {
		t.Errorf("the quick pass linked a package without a quick test: %s", output)
	}
	m.want("full", false, "run make test-standard first")
	m.want("check", false, "run make test-standard first")

	m.want("standard summary", true, "ok m/b", "4 tests passed.")
	m.wantRan("TestDeclared[5] TestStandard[]")
}

func TestEachGuaranteeHasAQuickTest(t *testing.T) {
	const page = "deploy/manual/reference/guarantees.md"
	text, err := os.ReadFile("../../" + page)
	if err != nil {
		t.Fatal(err)
	}
	var guarantees []string
	for line := range strings.Lines(string(text)) {
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			guarantees = append(guarantees, strings.TrimSpace(heading))
		}
	}

	isTested := map[string]bool{}
	for _, test := range mustFindTests(t) {
		for _, guarantee := range test.guarantees {
			isTested[guarantee] = isTested[guarantee] || test.isQuick()
			if !slices.Contains(guarantees, guarantee) {
				t.Errorf("%s names the guarantee %q, which is no heading of %s", test.testID, guarantee, page)
			}
		}
	}
	for _, guarantee := range guarantees {
		if !isTested[guarantee] {
			t.Errorf("no test calls tier.Quick(t, %q)", guarantee)
		}
	}
}

func TestEachQuickPackageHasTests(t *testing.T) {
	existing := (&runner{tests: mustFindTests(t)}).packages()
	for _, dir := range quickPackages {
		if !slices.Contains(existing, dir) {
			t.Errorf("quickPackages lists %s, which has no tests", dir)
		}
	}
}

// mustFindTests returns the tests of this repository.
func mustFindTests(t *testing.T) []sourceTest {
	t.Helper()
	tests, err := findTests("../..")
	if err != nil {
		t.Fatal(err)
	}
	return tests
}
