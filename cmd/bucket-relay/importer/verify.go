package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Bounds of a verification.
const (
	maxSpoolNames      = 1000 // names of the spool that are asked about
	maxGeneratedNames  = 5000 // names made from expressions likewise
	maxTestsPerCluster = 3    // tests that are written of those with the same answer
	maxTests           = 50   // of all
)

// test is a name and where the original sends it; "" is a file that stays.
type test struct{ name, cluster string }

// verify lets the functions of an uploader and its rules answer the same names: those
// in its spool, and some that the questions match. It returns some for the configuration.
func verify(ctx context.Context, p program, r ruleSet) ([]test, error) {
	route, err := r.compile()
	if err != nil {
		return nil, err
	}
	names := append(spoolNames(p.Spool), generateNames(p.Decisions, stringLiterals(p.File))...)
	names = slices.DeleteFunc(names, func(name string) bool { return spool.CheckName(name) != nil })
	var got answers
	if err := runProbe(ctx, request{File: p.File, Names: append(names, "a")}, &got); err != nil {
		return nil, err
	}
	if got.Refused != "" {
		return nil, errors.New(got.Refused)
	}
	var tests []test
	perCluster := map[string]int{}
	for i, name := range names {
		want := got.Answers[i].To
		if to := route(name); to != want {
			return nil, fmt.Errorf("the functions route %q to %q, but the translated rules route it to %q", name, want, to)
		}
		if perCluster[want]++; perCluster[want] <= maxTestsPerCluster && len(tests) < maxTests {
			tests = append(tests, test{name, want})
		}
	}
	return tests, nil
}

// spooled are names in a directory. One that is not there has none.
func spoolNames(dir string) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	names, err := f.Readdirnames(maxSpoolNames)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil
	}
	slices.Sort(names)
	return names
}

var quoted = regexp.MustCompile(`'[^'\n]+'|"[^"\n]+"`)

// texts are those that stand in a program. Had a comparison with one gone unnoticed, it
// would show.
func stringLiterals(file string) []string {
	code, err := os.ReadFile(file)
	if err != nil {
		return nil
	}
	found := quoted.FindAllString(string(code), 50)
	for i, s := range found {
		found[i] = s[1 : len(s)-1]
	}
	return found
}

// made are names that the questions match, alone and together, and some beside them; so
// are those of the texts.
func generateNames(d *decision, texts []string) []string {
	var parts []string
	d.each(func(d *decision) {
		if re, err := syntax.Parse(d.Source, syntax.Perl); d.isBranch() && err == nil {
			parts = append(parts, examples(re.Simplify())...)
		}
	})
	parts = append(append(parts, "b"), texts...)
	var names []string
	add := func(name string) {
		if len(names) < maxGeneratedNames && !slices.Contains(names, name) && strings.IndexFunc(name, func(r rune) bool { return r <= ' ' || r > maxLegacyRune }) < 0 {
			names = append(names, name)
		}
	}
	for _, p := range parts {
		add("a" + p)
		add(p)
		add(p + "a")
		add(strings.ToUpper(p))
	}
	for _, p := range parts {
		for _, q := range parts {
			add(p + q)
			add(p + "a" + q)
		}
	}
	return names
}

// examples are a few texts that an expression matches, were it not for its anchors.
func examples(re *syntax.Regexp) []string {
	switch re.Op {
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase != 0 {
			return []string{strings.ToLower(string(re.Rune))}
		}
		return []string{string(re.Rune)}
	case syntax.OpCharClass:
		for _, r := range "a0_-.A" {
			for i := 0; i < len(re.Rune); i += 2 {
				if re.Rune[i] <= r && r <= re.Rune[i+1] {
					return []string{string(r)}
				}
			}
		}
		return []string{string(re.Rune[:min(1, len(re.Rune))])}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{"b"}
	case syntax.OpStar, syntax.OpQuest:
		return append(examples(re.Sub[0]), "")
	case syntax.OpPlus, syntax.OpCapture:
		return examples(re.Sub[0])
	case syntax.OpAlternate:
		var all []string
		for _, sub := range re.Sub {
			all = append(all, examples(sub)...)
		}
		return all
	case syntax.OpConcat:
		all := []string{""}
		for _, sub := range re.Sub {
			var longer []string
			for _, end := range examples(sub) {
				for _, start := range all {
					longer = append(longer, start+end)
				}
			}
			all = longer[:min(len(longer), 8)]
		}
		return all
	}
	return []string{""}
}
