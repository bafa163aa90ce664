package main

import (
	"strings"
	"testing"
)

func TestStatementsMustBePlain(t *testing.T) {
	const header, chain, literal = "its own line", "return at the first error", "name them"
	checkBodies(t, map[string]bodyCase{
		"a header declares what it tests":  {"if err := f(); err != nil {}", ""},
		"a header sets variables":          {"if x, err = f(); err != nil {}", ""},
		"a header stores a field":          {"if s.x, err = f(); err != nil {}", header},
		"a header stores an element":       {"switch m[k] = f(); {}", header},
		"a header makes a call":            {"if f(); ok {}", header},
		"a header counts":                  {"if n++; n > 3 {}", header},
		"a chain":                          {"if err == nil { err = f() }", chain},
		"a chain with a further condition": {"if err == nil && ok { x, err = f() }", chain},
		"a chain with another name":        {"if readErr == nil { readErr = f() }", chain},
		"a step after success":             {"if err == nil { n = f() }", ""},
		"a default value":                  {"if log == nil { log = f() }", ""},
		"a swap":                           {"a, b = b, a", ""},
		"three results of a call":          {"a, b, c := f()", ""},
		"three assigned expressions":       {"a, b, c = 1, 2, 3", "split it"},
		"three declared expressions":       {"var a, b, c = 1, 2, 3", "split it"},
		"three unnamed fields":             {"x := T{1, 2, 3}", ""},
		"four unnamed fields":              {"x := p.T{1, 2, 3, 4}", literal},
		"four named fields":                {"x := T{a: 1, b: 2, c: 3, d: 4}", ""},
		"a slice":                          {"x := []int{1, 2, 3, 4}", ""},
		"a slice of slices":                {"x := [][]int{{1, 2, 3, 4}}", ""},
		"an element without its type":      {"x := []T{{1, 2, 3, 4}}", literal},
		"a map value without its type":     {"x := map[int]T{1: {1, 2, 3, 4}}", literal},
	})
}

// A bodyCase is the body of a function, and the finding that it causes.
type bodyCase struct {
	body string
	want string // a part of the only finding; empty for none
}

// checkBodies checks each body in a source file, and in a test file, where it must cause no finding.
func checkBodies(t *testing.T, cases map[string]bodyCase) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			source := []byte("package disk; func f() { " + c.body + " }")
			got, err := checkFile("spool/disk/a.go", source)
			if err != nil {
				t.Fatal(err)
			}
			wantFinding(t, got, c.want)
			if got, _ := checkFile("spool/disk/a_test.go", source); len(got) > 0 {
				t.Errorf("a test file got %q, want no finding", got)
			}
		})
	}
}

// wantFinding expects exactly one finding that contains want, or no finding if want is empty.
func wantFinding(t *testing.T, got []string, want string) {
	t.Helper()
	if want == "" && len(got) > 0 {
		t.Errorf("got %q, want no finding", got)
	}
	if want != "" && (len(got) != 1 || !strings.Contains(got[0], want)) {
		t.Errorf("got %q, want one finding with %q", got, want)
	}
}
