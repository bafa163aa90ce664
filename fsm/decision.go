package fsm

import (
	"maps"
	"slices"
)

// Decisions says when an operator last decided each part of a site's rights. A restore can repeat a revision with
// other rights, so the revision alone does not show whether a grant or a token is newer.
//
// The map is indexed by the name of a part, such as a scope, an option of an inbox or the lifetime of the token. The
// table only stores these names. Package access defines their meaning.
type Decisions map[string]Decision

// Decision identifies a change of a grant.
type Decision struct {
	Revision uint64 `json:"revision,omitempty"` // of the grant after the change
	AtS      int64  `json:"at_s,omitempty"`     // seconds since 1970; 0 if the time is unknown
}

// The limits of [Decisions]. They keep a grant far below the size limit of a snapshot's record.
const (
	MaxDecisions = 500
	maxPartBytes = 256
)

// check validates the decisions in the grant of a token.
func (d Decisions) check(token string) error {
	isMalformed := func(part string) bool { return part == "" || len(part) > maxPartBytes }
	if len(d) > MaxDecisions || slices.ContainsFunc(slices.Collect(maps.Keys(d)), isMalformed) {
		return fail(ErrInvalid, "grant %s has too many decisions, or a malformed one", token)
	}
	return nil
}
