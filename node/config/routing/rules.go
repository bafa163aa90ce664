package routing

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// FileFacts holds the properties of a file that rules can use.
type FileFacts struct {
	Name   string
	Size   int64  // bytes
	Outbox string // name of the uploader
}

// Decision says where a file goes, and why.
type Decision struct {
	// Clusters holds the valid, distinct target names in the rule's order. If it is empty, the file
	// stays where it is. The slice is shared with the rule and must not be modified.
	Clusters []fsm.ClusterName
	// Rule describes the rule that decided. It is empty if no rule matched.
	Rule string
	// Urgent reports that the rule gives the file high priority.
	Urgent bool
	// Reason explains why the file stays. It is empty if the file has a target.
	Reason string
	// Intended reports that the operator wants the file to stay: the expression has returned nil or an empty list.
	Intended bool
}

// Rule routes files with matching names to clusters.
type Rule struct {
	Match    *regexp.Regexp    // matched against the name, unanchored
	Clusters []fsm.ClusterName // at least one
	Urgent   bool              // the files have high priority
}

// Rules decide where the files of an outbox go. They are either a list of rules, where the first
// match wins, or a single expression. The zero value leaves every file where it is. Rules are
// immutable and safe for concurrent use. A reload replaces them.
type Rules struct {
	list []rule
	expr *expression
}

// rule is a Rule with its results precomputed, because it is applied to every file.
type rule struct {
	match       *regexp.Regexp
	clusters    []fsm.ClusterName
	urgent      bool
	description string
}

// NewRules returns a list of rules in which the first match wins. It returns an error if a rule has
// no Match or no Clusters, or if a cluster name fails fsm.CheckIdent.
func NewRules(list ...Rule) (Rules, error) {
	var rules Rules
	for i, r := range list {
		if r.Match == nil || len(r.Clusters) == 0 {
			return Rules{}, fmt.Errorf("rule %d: match or cluster is missing", i+1)
		}
		for _, c := range r.Clusters {
			if err := fsm.CheckIdent(string(c)); err != nil {
				return Rules{}, fmt.Errorf("rule %d: cluster %w", i+1, err)
			}
		}
		rules.list = append(rules.list, rule{
			match:       r.Match,
			clusters:    unique(r.Clusters),
			urgent:      r.Urgent,
			description: fmt.Sprintf("rule %d (match '%s')", i+1, r.Match),
		})
	}
	return rules, nil
}

// ParseRules compiles and type-checks a routing expression in the language of expr-lang.org, for
// example:
//
//	name endsWith ".json" ? "cluster1" : "cluster2"
//
// The expression can use name, size (in bytes), ext (the suffix from the last dot, such as ".json")
// and outbox. It returns a cluster name, a list of names, or nil to leave the file where it is.
//
// Loops, variable declarations and functions not listed in exprFunctions are rejected. Evaluation
// time and memory therefore depend only on the length of the expression (at most
// [MaxExpressionBytes]) and of the file name.
func ParseRules(text string) (Rules, error) {
	e, err := compileExpression(text)
	if err != nil {
		return Rules{}, err
	}
	return Rules{expr: e}, nil
}

// String returns the rules as text. Identical rules have identical text.
func (r Rules) String() string {
	if r.expr != nil {
		source := r.expr.program.Source()
		return source.String()
	}
	var text strings.Builder
	for _, one := range r.list {
		fmt.Fprintf(&text, "%s: %s", one.description, one.clusters)
		if one.urgent {
			text.WriteString(" with high priority")
		}
		text.WriteByte('\n')
	}
	return text.String()
}

// None reports whether there are no rules at all.
func (r Rules) None() bool { return r.list == nil && r.expr == nil }

// RoutesAlike reports whether the rules are known to send every file to the same clusters.
func (r Rules) RoutesAlike() bool {
	for _, one := range r.list {
		if !slices.Equal(one.clusters, r.list[0].clusters) {
			return false
		}
		if matchesAll := slices.Contains([]string{"", ".", ".*", "^.*$"}, one.match.String()); matchesAll {
			return true
		}
	}
	return false
}

// List returns the list of rules, or nil for an expression.
func (r Rules) List() []Rule {
	var list []Rule
	for _, one := range r.list {
		list = append(list, Rule{one.match, one.clusters, one.urgent})
	}
	return list
}

// Clusters returns the distinct clusters that the list of rules names. It returns nil for an
// expression, whose results are not known in advance.
func (r Rules) Clusters() []fsm.ClusterName {
	var names []fsm.ClusterName
	for _, rule := range r.list {
		names = append(names, rule.clusters...)
	}
	return unique(names)
}

// Urgent returns a function that reports whether files of a name have high priority, or nil if none
// has. Priority depends only on the name, so a queue can determine it from a directory listing. An
// expression may depend on the file's size, which a listing lacks, so an expression cannot set a
// priority.
func (r Rules) Urgent() func(name string) bool {
	list := r.list
	for len(list) > 0 && !list[len(list)-1].urgent {
		list = list[:len(list)-1]
	}
	if len(list) == 0 {
		return nil
	}
	return func(name string) bool { return Rules{list: list}.Route(FileFacts{Name: name}).Urgent }
}

// Route decides where a file goes. It never blocks, does I/O or fails. If the expression fails, the
// file stays and the Decision's Reason contains the error.
func (r Rules) Route(f FileFacts) Decision {
	if r.expr != nil {
		return r.expr.route(f)
	}
	for _, rule := range r.list {
		if rule.match.MatchString(f.Name) {
			return Decision{Clusters: rule.clusters, Rule: rule.description, Urgent: rule.urgent}
		}
	}
	return Decision{Reason: "no rule matches the name"}
}

// route evaluates the expression for one file.
func (e *expression) route(f FileFacts) Decision {
	d := Decision{Rule: "the expression"}
	clusters, err := e.eval(f)
	switch {
	case err != nil:
		d.Reason = "the expression failed: " + err.Error()
	case len(clusters) == 0:
		d.Reason = "the expression returns no cluster"
		d.Intended = true
	}
	d.Clusters = clusters
	return d
}

// clustersOf turns the value of an expression into cluster names.
func clustersOf(value any) ([]fsm.ClusterName, error) {
	var names []fsm.ClusterName
	switch v := value.(type) {
	case nil:
		return nil, nil
	case string:
		names = append(names, fsm.ClusterName(v))
	case []string:
		for _, s := range v {
			names = append(names, fsm.ClusterName(s))
		}
	case []any:
		for _, item := range v {
			s, ok := item.(string)
			if !ok {
				return nil, errors.New("the list contains a value that is not a string")
			}
			names = append(names, fsm.ClusterName(s))
		}
	default:
		return nil, fmt.Errorf("the result has type %T instead of a string, a list of strings or nil", value)
	}
	for _, name := range names {
		if err := fsm.CheckIdent(string(name)); err != nil {
			return nil, fmt.Errorf("%.80q is not a valid cluster name", name)
		}
	}
	return unique(names), nil
}

// unique returns a new slice of the names in their order, without duplicates.
func unique(names []fsm.ClusterName) []fsm.ClusterName {
	var out []fsm.ClusterName
	for _, n := range names {
		if !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out
}
