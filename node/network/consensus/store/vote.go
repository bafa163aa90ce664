package store

// Raft's persistVote stores a vote in two writes: first its term, and then its candidate. A crash between them would
// leave the new term beside the candidate of an older vote. Raft repeats a stored vote without comparing the logs, so
// that candidate could win with a log that lacks committed entries.
//
// The Store therefore reverses the two writes. A crash then leaves the new candidate beside an older term. That vote is
// never repeated, because raft has stored the new current term before, and rejects requests for older terms.

// The names under which raft stores its last vote.
const (
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// storeVote writes a candidate, and then the term that SetUint64 has held back.
func (s *Store) storeVote(candidate []byte) error {
	if err := s.mustDo(func() error { return s.Disk.Set([]byte(keyVoteCandidate), candidate) }); err != nil {
		return err
	}
	return s.mustDo(func() error { return s.Disk.SetUint64([]byte(keyVoteTerm), s.voteTerm.Load()) })
}
