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

// Limits for verify.
const (
	maxSpoolNames      = 1000 // names read from the outbox
	maxGeneratedNames  = 5000 // names generated from the expressions
	maxTestsPerCluster = 3    // tests written for each cluster
	maxTests           = 50   // tests written in total
)

// test is a file name and the cluster to which the functions route it, or "" if the file stays.
type test struct{ name, cluster string }

// verify checks that an uploader's functions and its translated rules agree on the names in its outbox
// and on generated names. It returns a sample of the results as tests for the configuration.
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
		perCluster[want]++
		if perCluster[want] <= maxTestsPerCluster && len(tests) < maxTests {
			tests = append(tests, test{name, want})
		}
	}
	return tests, nil
}

// spoolNames returns up to maxSpoolNames names from a directory, or nil if it cannot be read.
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

// stringLiterals returns string literals from a program. verify tries them as file names. If the
// program compares the name with a literal in a way that the probe did not notice, the functions
// and the rules then disagree.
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

// generateNames builds test names from the given strings and from strings that the tree's
// expressions match. It uses each string by itself, with small variations, and in pairs.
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
		isUnusable := func(r rune) bool { return r <= ' ' || r > maxLegacyRune }
		if len(names) < maxGeneratedNames && !slices.Contains(names, name) && !strings.ContainsFunc(name, isUnusable) {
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

// examples returns a few strings that an expression matches if its anchors are ignored.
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
