package main

import (
	"strings"
	"testing"
)

func TestALiteralThatSpansLinesHasOneFieldOnEach(t *testing.T) {
	const packed = "each field its own line"
	checkBodies(t, map[string]bodyCase{
		"one line":                    {"x := T{a: 1, b: 2, c: 3}", ""},
		"one field on each line":      {"x := T{\na: 1,\nb: U{c: 2, d: 3},\n}", ""},
		"two fields on a line":        {"x := T{\na: 1, b: 2,\n}", packed},
		"a field beside the opening":  {"x := T{a: 1,\nb: 2,\n}", packed},
		"a field beside the closing":  {"x := T{\na: 1,\nb: 2}", packed},
		"a field after a long value":  {"x := T{\na: func() {\n}, b: 2,\n}", packed},
		"two map entries on a line":   {"x := map[int]int{\n1: 1, 2: 2,\n}", packed},
		"a list of words":             {"x := []string{\n`a`, `b`,\n`c`,\n}", ""},
		"rows of a table":             {"x := []T{\n{a: 1, b: 2},\n{a: 3, b: 4},\n}", ""},
		"a single element":            {"x := []T{{\na: 1,\nb: 2,\n}}", ""},
		"a packed element":            {"x := []T{{\na: 1, b: 2,\n}}", packed},
		"a single field":              {"x := T{a: U{\nb: 1,\n}}", ""},
		"a function after one field":  {"x := T{a: 1, f: func() {\n}}", ""},
		"a function after two fields": {"x := T{a: 1, b: 2, f: func() {\n}}", packed},
		"a literal after one field":   {"x := T{a: 1, b: U{\nc: 1,\n}}", packed},
	})
}

func TestOnlyALongStringMayMakeALineLong(t *testing.T) {
	const long = "the limit is 140"
	name := func(columns int) string { return strings.Repeat("ä", columns) }
	text := func(columns int) string { return `"` + name(columns-2) + `"` }
	checkBodies(t, map[string]bodyCase{
		"at the limit":            {"\n\t" + name(137) + "()\n", ""},
		"above the limit":         {"\n\t" + name(138) + "()\n", long},
		"a comment":               {"\n// " + name(138) + "\n", long},
		"a long string":           {"\n" + name(100) + "(" + text(41) + ")\n", ""},
		"a short string":          {"\n" + name(100) + "(" + text(40) + ")\n", long},
		"long without its string": {"\n" + name(139) + "(" + text(41) + ")\n", long},
		"a line of a raw string":  {"f(`\n" + name(200) + "\n`)", ""},
	})
}
