package page

import "github.com/bucket-relay/bucket-relay/spool"

// cutOffProblems returns one problem if members report sites that are cut off, however many members do.
func (s *survey) cutOffProblems() []Problem {
	for _, n := range s.nodes {
		if n.Status.Code == spool.CodeCutOff {
			return []Problem{{ID: "cut off", Title: "Sites cannot reach the centre", Condition: conditionOf(n.Status.Condition())}}
		}
	}
	return nil
}
