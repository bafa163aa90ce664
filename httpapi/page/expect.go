package page

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// expectProblems lists each expectation that has a problem once. All members evaluate it, and the leader's
// result is the one that webhooks receive.
func (s *survey) expectProblems() (all []Problem) {
	var results []httpapi.Expectation
	for _, n := range s.nodes {
		if n.Status.Role == httpapi.RoleLeader {
			results = slices.Concat(n.Status.Expectations, results)
		} else {
			results = append(results, n.Status.Expectations...)
		}
	}
	results = slices.DeleteFunc(results, func(e httpapi.Expectation) bool { return e.State == httpapi.ExpectPending })
	for _, same := range groupBy(results, func(e httpapi.Expectation) string { return e.Name }) {
		e := same[0]
		if e.Condition().OK() {
			continue
		}
		p := Problem{ID: "expect " + e.Name, Condition: conditionOf(e.Condition()), subject: e.Name}
		p.Title, p.similar = "Expected files of "+e.Name+" cannot be checked", "expectations cannot be checked"
		if e.State == httpapi.ExpectMissing {
			p.Title, p.similar = "Expected files of "+e.Name+" did not arrive", "expectations have missing files"
		}
		all = append(all, p)
	}
	return all
}
