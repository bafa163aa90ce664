package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// module is a temporary module with a copy of package tier. The real go command runs its tests.
type module struct {
	t    *testing.T
	root string
}

func newModule(t *testing.T) module {
	t.Helper()
	tier.NoRace(t) // the tests run in other processes
	t.Parallel()
	m := module{t, t.TempDir()}
	source, err := os.ReadFile("../../node/nodetest/tier/tier.go")
	if err != nil {
		t.Fatal(err)
	}
	m.write("go.mod", "module m\n\ngo 1.27\n")
	m.write("tier/tier.go", string(source))
	return m
}

func (m module) write(file, content string) {
	m.t.Helper()
	file = filepath.Join(m.root, file)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		m.t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
		m.t.Fatal(err)
	}
}

// writeTests writes a test file of package a. A test can call ran to record that it has run.
func (m module) writeTests(tests string) {
	m.t.Helper()
	m.write("a/a_test.go", `package a
		import ("fmt"; "os"; "testing"; "m/tier")
		var _ = tier.Full
		func ran(t *testing.T, detail ...int) {
			f, _ := os.OpenFile("../ran", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
			fmt.Fprint(f, t.Name(), detail, " ")
			f.Close()
		}
		`+tests)
}

// run runs steps, and returns their output with any error. Runs of white space become one space.
func (m module) run(steps ...string) (output string, ok bool) {
	var out strings.Builder
	err := run(m.t.Context(), &runner{root: m.root, dir: filepath.Join(m.root, "dist"), out: &out}, steps)
	if err != nil {
		out.WriteString(err.Error())
	}
	return strings.Join(strings.Fields(out.String()), " "), err == nil
}

// want runs steps, checks their success and parts of their output, and returns the output.
func (m module) want(steps string, wantOK bool, parts ...string) string {
	m.t.Helper()
	output, ok := m.run(strings.Fields(steps)...)
	if ok != wantOK {
		m.t.Errorf("%s: success is %t: %s", steps, ok, output)
	}
	for _, part := range parts {
		if !strings.Contains(output, part) {
			m.t.Errorf("%s: the output lacks %q: %s", steps, part, output)
		}
	}
	return output
}

// wantRan checks which tests have called ran since the last check.
func (m module) wantRan(want string) {
	m.t.Helper()
	got, _ := os.ReadFile(filepath.Join(m.root, "ran")) // missing if no test ran
	if strings.TrimSpace(string(got)) != want {
		m.t.Errorf("ran %q, want %q", got, want)
	}
	m.write("ran", "")
}

func TestEachTestRunsOnceInItsFullForm(t *testing.T) {
	tier.Full(t)
	m := newModule(t)
	m.writeTests(`
		func TestPlain(t *testing.T) { ran(t) }
		func TestSweep(t *testing.T) { t.Run("part", func(t *testing.T) { ran(t, tier.Sample(t, 7, 1)) }) }
		func TestSlow(t *testing.T) { tier.Full(t); ran(t) }
		func TestSlowPart(t *testing.T) { t.Run("part", func(t *testing.T) { tier.Full(t); ran(t) }) }
		func TestSlowTimed(t *testing.T) { tier.Measured(t); ran(t) }
		func TestListed(t *testing.T) { t.Log("earlier"); t.Skip("` + listedReasons()[0] + `") }`)

	m.want("standard summary", true, "ok m/a", "2 tests passed.",
		"2 in the full tier make test-all", "1 in the measured tier make test-all", "1 ran only a sample make test-all")
	m.wantRan("TestPlain[] TestSweep/part[7]")
	m.want("check", false, "TestSweep ran only sampled", "TestSlow was skipped", "TestSlowPart/part was skipped", "4 tests did not pass")

	m.want("full", true)
	m.wantRan("TestSweep/part[1] TestSlow[] TestSlowPart/part[]")
	m.want("check", false, "TestSlowTimed was skipped", "1 test did not pass")

	m.want("measured check passed slowest", true, "All 6 tests", "# measured pass ok m/a", "full m/a TestSweep")
	m.wantRan("TestSlowTimed[]")

	m.want("standard check", false, "4 tests did not pass") // the other passes are out of date
}

func TestCheckFindsForgottenTests(t *testing.T) {
	tier.Full(t)
	m := newModule(t)
	m.writeTests(`
		func TestSkipped(t *testing.T) { t.Run("part", func(t *testing.T) { t.Skip("needs a tool") }) }
		func TestSilent(t *testing.T) { t.SkipNow() }
		func TestLate(t *testing.T) { tier.Full(t); tier.Measured(t) }
		func TestOnlyInStandard(t *testing.T) {
			t.Run("first", func(t *testing.T) { tier.Full(t) })
			t.Run("second", func(t *testing.T) { if os.Getenv(tier.FullVar) != "" { t.Skip("not as root") } })
		}`)
	const test = "package a\nimport \"testing\"\nfunc Test"
	m.write("a/tag_test.go", "//go:build roto\n\n"+test+"Misspelled(*testing.T) {}")
	m.write("a/root_test.go", "//go:build root\n\n"+test+"Root(*testing.T) {}")
	m.write("a/_ignored_test.go", test+"Ignored(*testing.T) {}")
	m.want("standard full measured summary check", false, "1 in the root tier sudo make root",
		"1 skipped needs a tool (m/a TestSkipped/part)", `TestSkipped/part was skipped: "needs a tool"`,
		`TestSilent was skipped: ""`, "TestLate declares the measured tier too late",
		"TestMisspelled did not run", "TestRoot did not run", "TestIgnored did not run", "6 tests did not pass")
}

func TestTaggedTestsRunOnlyInTheirOwnPass(t *testing.T) {
	tier.Full(t)
	m := newModule(t)
	m.writeTests(`func TestPlain(t *testing.T) { ran(t) }`)
	m.write("a/wine_test.go", "//go:build wine\n\npackage a\nimport \"testing\"\nfunc TestWine(t *testing.T) { ran(t) }")
	m.write("a/shares_test.go", "//go:build shares\n\npackage a\nimport \"testing\"\nfunc TestShare(t *testing.T) { ran(t) }")
	m.want("standard full summary check", false, "1 in the wine tier sudo make windows", "1 in the shares tier sudo make shares", "TestWine did not run")
	m.wantRan("TestPlain[]")
	m.want("wine check", false, "TestShare did not run")
	m.wantRan("TestWine[]")
	m.want("shares check", true, "All 3 tests")
	m.wantRan("TestShare[]")
}

func TestGateRunsOnlyItsTestsAndAcceptsNoSkip(t *testing.T) {
	m := newModule(t)
	m.writeTests(`
		func TestSlow(t *testing.T) { tier.Full(t); ran(t) }
		func TestInGate(t *testing.T) { tier.Full(t); tier.Gate(t); ran(t, tier.Sample(t, 7, 1)) }`)
	m.write("a/root_test.go", "//go:build root\n\n"+`package a
		import ("testing"; "m/tier")
		func TestRoot(t *testing.T) { ran(t) }
		func TestRootInGate(t *testing.T) { tier.Gate(t); ran(t) }`)
	m.want("standard gate summary", true, "2 tests passed.", "1 in the full tier", "1 in the root tier")
	m.wantRan("TestInGate[1] TestRootInGate[]")

	m.writeTests(`
		func TestInGate(t *testing.T) { tier.Gate(t); t.Skip("needs a tool") }
		func TestTimed(t *testing.T) { tier.Measured(t); tier.Gate(t) }`)
	m.want("gate", false, `TestInGate was skipped: "needs a tool"`, "TestTimed declares the measured tier")
}

func TestGateNamesATestThatLacksTheLegacyPrograms(t *testing.T) {
	m := newModule(t)
	m.writeTests(`
		func TestInGate(t *testing.T) { tier.Gate(t) }
		func TestNodeJS(t *testing.T) { tier.Full(t); tier.Gate(t); t.Skip(tier.NoLegacyPrograms) }`)
	m.want("standard gate", true, "Left out: m/a TestNodeJS "+tier.NoLegacyPrograms)
	m.want("summary", true, "1 test passed.", "1 skipped "+tier.NoLegacyPrograms+" (m/a TestNodeJS)")
	m.want("check", false, "TestNodeJS was skipped")
}

func TestFailuresShowOnlyTheirOwnOutput(t *testing.T) {
	m := newModule(t)
	m.writeTests(`
		func TestGood(t *testing.T) { t.Log("chatter") }
		func TestBad(t *testing.T) { t.Run("part", func(t *testing.T) { t.Error("wrong result"); t.Log("long log") }) }
		func TestDies(t *testing.T) { t.Log("last words"); os.Exit(3) }`)
	m.write("b/b_test.go", "package b\nimport \"testing\"\nfunc TestBroken(*testing.T) { misspelled() }")
	output := m.want("standard", false, "wrong result", "--- FAIL: TestBad/part", "last words", "FAIL m/a",
		"undefined: misspelled", "go test -run '^TestBad$' ./a # a_test.go:11: wrong result")
	if strings.Contains(output, "chatter") {
		t.Errorf("the output has the log of a test that passed: %s", output)
	}
	m.want("check", false, "TestBad failed", "TestDies failed", "TestBroken did not run")
}

func TestFullPassRejectsAFilter(t *testing.T) {
	r := &runner{root: t.TempDir(), flags: []string{"-skip", "TestSlow"}}
	if err := run(t.Context(), r, []string{"standard", "full"}); err == nil || !strings.Contains(err.Error(), "-run and -skip") {
		t.Errorf("got %v", err)
	}
}

func TestSuccessNeedsATestAndNoFailure(t *testing.T) {
	m := newModule(t)
	m.writeTests(`
		func TestMain(m *testing.M) { m.Run(); os.Exit(0) }
		func TestBad(t *testing.T) { t.Error("wrong result") }`)
	m.want("standard", false, "go test -run '^TestBad$' ./a")
	m.writeTests(`
		func TestMain(m *testing.M) {}
		func TestGood(t *testing.T) {}`)
	m.want("standard", false, "no test ran")
}

func TestExamplesCountAsTests(t *testing.T) {
	tier.Full(t)
	m := newModule(t)
	m.writeTests(`
		func Example() {
			fmt.Println("shown")
			// Output: shown
		}
		func Example_unchecked() {}`)
	m.want("standard summary check", false, "1 test passed.", "Example_unchecked did not run", "1 test did not pass")
}
