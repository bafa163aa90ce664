package importer

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
)

// decision is a node of a decision tree. A branch tests the file name against Source. A leaf says
// where the file goes.
type decision struct {
	Source string    `json:"source"` // a JavaScript regular expression until translateTree converts it
	Flags  string    `json:"flags"`
	Yes    *decision `json:"yes"`
	No     *decision `json:"no"`

	To    string `json:"to"`    // the cluster, or "" for a file that stays
	Stays string `json:"stays"` // why it stays: "filter", "nexthop", or "error", which crashes a legacy uploader
	Error string `json:"why"`   // message for Stays == "error"
}

func (d *decision) isBranch() bool { return d.Yes != nil }

// each calls f for d and all its descendants.
func (d *decision) each(f func(*decision)) {
	f(d)
	if d.isBranch() {
		d.Yes.each(f)
		d.No.each(f)
	}
}

// translateTree converts the tree's regular expressions to Go syntax, and merges consecutive branches
// that have the same outcome.
func (d *decision) translateTree() error {
	if !d.isBranch() {
		if d.To != "" && fsm.CheckIdent(d.To) != nil {
			return fmt.Errorf("nexthop returns %.100q, which is not a valid cluster name", d.To)
		}
		return nil
	}
	for _, next := range []*decision{d.Yes, d.No} {
		if err := next.translateTree(); err != nil {
			return err
		}
	}
	match, err := translate(d.Source, d.Flags)
	if err != nil {
		return err
	}
	d.Source = match
	d.Flags = ""
	if d.No.isBranch() && reflect.DeepEqual(d.Yes, d.No.Yes) {
		d.Source = either(d.Source, d.No.Source)
		d.No = d.No.No
	}
	return nil
}

// either returns an expression that matches a or b.
func either(a, b string) string {
	const fold = "(?i)"
	restA, foldA := strings.CutPrefix(a, fold)
	restB, foldB := strings.CutPrefix(b, fold)
	switch {
	case foldA && foldB:
		return fold + restA + "|" + restB
	case foldA || foldB:
		return "(?:" + a + ")|(?:" + b + ")"
	}
	return a + "|" + b
}

// ruleSet holds the routing settings of the new uploader, as text.
type ruleSet struct {
	filter     string // "" for none
	rules      []rule // the first that matches wins; if there are none, the expression decides
	expression string
	crash      string // the exception that some names cause, if any
}

type rule struct{ match, cluster string }

// newRuleSet converts a decision tree to a list of rules or, if that is impossible, to an expression.
func newRuleSet(d *decision) (ruleSet, error) {
	var r ruleSet
	routesAny := false
	d.each(func(d *decision) {
		routesAny = routesAny || d.To != ""
		r.crash = cmp.Or(r.crash, d.Error)
	})
	if !routesAny {
		return r, errors.New(strings.TrimSuffix("no file name is routed to a cluster: "+r.crash, ": "))
	}
	if d.startsWithFilter() {
		r.filter = d.Source
		d = d.Yes
	}
	if !d.chain(&r.rules) {
		r.rules = nil
		r.expression = d.text("")
	}
	return r, nil
}

// startsWithFilter reports whether the tree's first test becomes the setting filter. That is so if it was the legacy
// filter, or if all other files stay and no list of rules can express the whole tree.
func (d *decision) startsWithFilter() bool {
	if !d.isBranch() || d.No.Stays == "" {
		return false
	}
	return d.No.Stays == "filter" || !d.chain(new([]rule))
}

// chain appends the tree to a list of rules. It reports whether that is possible, which requires every
// match to lead directly to a cluster.
func (d *decision) chain(to *[]rule) bool {
	switch {
	case d.To != "":
		*to = append(*to, rule{"", d.To})
	case d.isBranch():
		*to = append(*to, rule{d.Source, d.Yes.To})
		return d.Yes.To != "" && d.No.chain(to)
	}
	return true
}

// text formats the tree as an expression, with one branch per line.
func (d *decision) text(indent string) string {
	switch {
	case d.To != "":
		return strconv.Quote(d.To)
	case !d.isBranch():
		return "nil"
	}
	yes := d.Yes.text(indent + "  ")
	if d.Yes.isBranch() {
		yes = "(\n" + indent + "  " + yes + ")"
	}
	match := strconv.Quote(d.Source)
	if !strings.ContainsRune(d.Source, '`') {
		match = "`" + d.Source + "`"
	}
	return fmt.Sprintf("name matches %s ? %s :\n%s%s", match, yes, indent, d.No.text(indent))
}

// compile returns a function that routes a name as a node would. The function returns "" for a file
// that stays in the outbox.
func (r ruleSet) compile() (func(name string) string, error) {
	filter, err := regexp.Compile(r.filter)
	if err != nil {
		return nil, err
	}
	var list []routing.Rule
	for _, rule := range r.rules {
		match, err := regexp.Compile(rule.match)
		if err != nil {
			return nil, err
		}
		list = append(list, routing.Rule{Match: match, Clusters: []fsm.ClusterName{fsm.ClusterName(rule.cluster)}})
	}
	rules, err := routing.NewRules(list...)
	if r.expression != "" {
		rules, err = routing.ParseRules(r.expression)
	}
	return func(name string) string {
		if d := rules.Route(routing.FileFacts{Name: name}); filter.MatchString(name) && len(d.Clusters) > 0 {
			return string(d.Clusters[0])
		}
		return ""
	}, err
}
