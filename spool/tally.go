package spool

// Tally measures what an inbox has confirmed to one outbox, by a receipt or by a comparison. Both ends store it, and it
// never decreases. An inbox whose tally is behind the sender's has therefore lost files, as after the return to a snapshot.
type Tally struct {
	Rollbacks int64 `json:"rollbacks,omitempty"` // how often the inbox has lost files
	Files     int64 `json:"files"`               // confirmed since the last rollback
}

// IsBehind reports whether t precedes other.
func (t Tally) IsBehind(other Tally) bool {
	if t.Rollbacks != other.Rollbacks {
		return t.Rollbacks < other.Rollbacks
	}
	return t.Files < other.Files
}

// Reconcile returns an inbox's tally, given the highest tally that it has confirmed to the sender. The result is not
// behind either of them.
func (t Tally) Reconcile(confirmed Tally) Tally {
	switch {
	case !t.IsBehind(confirmed):
		return t
	case confirmed.Files == 0: // a query has revealed this rollback, and the inbox stores it only with the next file
		return confirmed
	}
	return Tally{Rollbacks: confirmed.Rollbacks + 1}
}
