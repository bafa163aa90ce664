package fsm

import "slices"

// Approval lets one device of a site exchange its token for a token of a newer network key.
type Approval struct {
	Node string `json:"node"` // the device's node id
	Key  string `json:"key"`  // id of the newer network key
	// Signature is made with that network key, because a holder of the old network key can write to the table. A
	// site's table omits it.
	Signature string `json:"signature,omitempty"`
}

// ApprovalPut replaces the approvals of grants, all or none. It leaves their revisions unchanged, and ignores a
// token that has no grant. The command needs [LevelApprovals].
type ApprovalPut struct {
	Grants []GrantApprovals `json:"grants"`
}

// GrantApprovals has all approvals of one grant.
type GrantApprovals struct {
	Token     string     `json:"token"`
	Approvals []Approval `json:"approvals,omitempty"`
}

func (ApprovalPut) kind() Kind { return KindApprovalPut }

// maxApprovals exceeds the number of devices that members list for one site's token.
const maxApprovals = 16

func checkApprovals(token string, approvals []Approval) error {
	const maxSignatureBytes = 100
	isInvalid := func(a Approval) bool {
		return CheckIdent(a.Node) != nil || CheckIdent(a.Key) != nil || len(a.Signature) > maxSignatureBytes
	}
	if len(approvals) > maxApprovals || slices.ContainsFunc(approvals, isInvalid) {
		return fail(ErrInvalid, "grant %.100q has an invalid approval, or more than %d approvals", token, maxApprovals)
	}
	return nil
}

func (s *state) approvalPut(index uint64, b ApprovalPut) (Result, error) {
	grants := slices.Clone(s.grants)
	changed := false
	for _, g := range b.Grants {
		if err := checkApprovals(g.Token, g.Approvals); err != nil {
			return Result{}, err
		}
		if i, found := slices.BinarySearchFunc(grants, g.Token, grantByToken); found && !slices.Equal(grants[i].Approvals, g.Approvals) {
			// an empty list becomes nil, as after a restore
			grants[i].Approvals = slices.Concat(g.Approvals)
			changed = true
		}
	}
	if changed {
		s.grants = grants
		s.tableIndex = index
	}
	return Result{Changed: changed}, nil
}
