package main

import "testing"

func TestOnlySwapsAndNaturalPairsShareAStatement(t *testing.T) {
	const pair = "each assignment its own line"
	checkBodies(t, map[string]bodyCase{
		"a swap":                       {"s[i], s[j] = s[j], s[i]", ""},
		"half a swap":                  {"a, b = b, nil", pair},
		"two assignments":              {"a, b = x, y", pair},
		"two results of a call":        {"a, b = f()", ""},
		"simple definitions":           {"a, b := s.items[i].name, -1", ""},
		"a computed definition":        {"a, b := x, f()", pair},
		"a computed index":             {"a, b := s[0], s[f()]", pair},
		"a receive":                    {"a, b := x, <-c", pair},
		"two constants":                {"const low, high = time.Second, 2 * time.Minute", ""},
		"simple declarations":          {"var a, b = 1, 2", ""},
		"a computed declaration":       {"var a, b = 1, f()", pair},
		"the header of a loop":         {"for i, j := 0, len(s); i < j; i, j = i+1, j-1 {}", ""},
		"the body of a loop":           {"for { i, j = i+1, j-1 }", pair},
		"an if defines its operands":   {"if a, b := f(), g(); a != b {}", ""},
		"a switch defines its operand": {"switch a, b := f(), g(); {}", ""},
		"a header assigns":             {"if a, b = f(), g(); a != b {}", pair},
	})
}
