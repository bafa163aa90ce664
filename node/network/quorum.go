package network

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// absentVoters returns the absent voters that are in one of the given states, or all if none is given.
func (c census) absentVoters(states ...absenceState) (found []absence) {
	for _, a := range c.absent {
		if a.isVoter && (states == nil || slices.Contains(states, a.state)) {
			found = append(found, a)
		}
	}
	return found
}

// votes returns the number of reachable voters.
func (c census) votes() int { return c.voters - len(c.absentVoters()) }

// hasQuorum reports whether a majority of the voters is reachable, as far as this node knows.
func (c census) hasQuorum() bool {
	return !c.defers && (c.voters == 0 || c.votes() >= voters.Quorum(c.voters))
}

// needsRecovery reports whether the network stays without a quorum even if all stopped voters return.
func (c census) needsRecovery() bool {
	return !c.defers && !c.hasQuorum() && c.votes()+len(c.absentVoters(stateStopped)) < voters.Quorum(c.voters)
}

// quorumRemedy returns the steps that restore the quorum, or nil if the network has one.
func (c census) quorumRemedy() message.Text {
	const meanwhile = "files are still delivered using the last known table, but the network accepts no changes"
	switch {
	case c.hasQuorum():
		return nil
	case c.defers:
		return message.Format("if this persists, %s", askStatus(c.survivors[0]))
	case c.needsRecovery():
		return message.Format("%s; %s", c.recoveryRemedy(), meanwhile)
	}
	var stopped []message.Subject
	for _, a := range c.absentVoters(stateStopped) {
		stopped = append(stopped, a.subject())
	}
	return message.Format("start %s; %s; if the nodes are permanently lost, see %s", list(stopped), meanwhile, recoverHelp)
}

var recoverHelp = message.Run("recover").With("--help").Mention()

// recoveryRemedy says where to run `recover`. Only the chosen survivor prints the command, because the others do not
// know its data directory. The command fails while another survivor runs.
func (c census) recoveryRemedy() message.Text {
	if len(c.survivors) == 0 {
		return message.Format("start a member that still has its data_dir, and follow the remedy of its %s", message.Run("status").Mention())
	}
	for _, s := range c.survivors {
		if _, known := c.indexes[s.id]; !known && len(c.survivors) > 1 {
			return message.Format("wait until %s has compared the tables of the remaining members; if this persists, check the HTTP port of %s, "+
				"or see %s", message.ThisNode(), message.Member(s.name), recoverHelp)
		}
	}
	chosen := c.bestSurvivor()
	if chosen.id != c.self {
		return message.Format("the network needs %s on %s, so %s",
			message.Run("recover").Mention(), message.Member(chosen.name), askStatus(chosen))
	}
	running := []message.Subject{message.ThisNode()}
	for _, other := range c.survivors {
		if other.id != c.self {
			running = append(running, message.Member(other.name))
		}
	}
	return message.Format("stop %s, run %s, and start %s again", list(running),
		message.Run("recover").With("--data-dir", message.Path(c.dataDir)).With("--yes"), list(running))
}

// bestSurvivor returns the survivor with the newest table. Among equals it prefers a voter, and then the first name.
func (c census) bestSurvivor() survivor {
	vote := map[bool]int{true: 1}
	return slices.MaxFunc(c.survivors, func(x, y survivor) int {
		return cmp.Or(cmp.Compare(c.indexes[x.id], c.indexes[y.id]), cmp.Compare(vote[x.isVoter], vote[y.isVoter]))
	})
}

// askStatus refers the operator to another member.
func askStatus(s survivor) message.Text {
	return message.Format("run %s on %s and follow its remedy", message.Run("status").Mention(), message.Member(s.name))
}

// CauseQuorum marks the result of [Network.Fault] that all surviving members have.
const CauseQuorum = "quorum"

// recoveryFault is stuck if only `recover` can restore the quorum.
func (c census) recoveryFault() spool.Condition {
	if !c.needsRecovery() {
		return spool.Condition{}
	}
	reason := message.Format("no leader: only %d of %d voters are reachable, and too few can return", c.votes(), c.voters)
	for _, a := range c.absentVoters() {
		reason = message.Format("%s; %s is %s", reason, a.name, c.advise(a).summary)
	}
	return spool.Stuck(spool.CodeNetwork, reason, c.quorumRemedy()).WithCause(CauseQuorum)
}
