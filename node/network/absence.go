package network

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// absenceGrace is how long a member may be absent before that is a problem. A restart takes less time, and so does
	// the promotion of a standby voter.
	absenceGrace = 45 * time.Second
	// takeoverTime is how long a new node may take to open and take over the inboxes of the member that it replaces.
	takeoverTime = 10 * time.Minute
)

// MemberProblem is an absent member, or the loss of redundancy that absent members cause.
type MemberProblem struct {
	Name  string // of the member, with its id if another member has the name; empty for lost redundancy
	Since time.Time
	spool.Condition
}

// absenceState says why a member is absent. All advice about the member follows from it; see [census.advise].
type absenceState int

const (
	// stateStopped is a member that is stopped, has failed or is cut off. It votes again when it returns.
	stateStopped absenceState = iota
	// stateReplaced is a member whose name a running node with another id has. It never returns.
	stateReplaced
	// stateOlder is a member whose raft log belongs to an older generation. It votes again only after it has rejoined.
	stateOlder
)

// olderState says what is known about a member of an older generation.
type olderState int

const (
	olderUnseen   olderState = iota // it has not responded since the generation began
	olderWaiting                    // it runs, and waits for its operator
	olderReplaced                   // it runs, and so does its successor
)

// absence is a member that this node cannot reach.
type absence struct {
	id, name    string
	sharesName  bool
	isUnnamed   bool // this node has never learned the name, so name is "at HOST"
	state       absenceState
	since       time.Time
	hasLasted   bool       // this process has missed the member for absenceGrace
	replacedAt  time.Time  // when gossip found the successor; zero unless the state is stateReplaced
	older       olderState // valid in stateOlder
	isRunning   bool       // it responds, although it is not part of this generation
	isVoter     bool
	inboxes     []fsm.CollectorID // sorted
	kept        string            // see [voters.Policy.KeepReason]
	hasRelapsed bool              // it has returned briefly since the absence began
	flapping    *flapping         // nil unless the member keeps returning for a moment
}

// flapping describes an absent member that has short contacts with the others.
type flapping struct {
	raft, gossip string // host:port
	crashes      bool   // most of its contacts came from a new process
}

// label returns the name, with the id if another member has the name.
func (a absence) label() string {
	if a.sharesName {
		return a.name + " (" + a.id + ")"
	}
	return a.name
}

// subject returns the member as a remedy names it.
func (a absence) subject() message.Subject {
	if a.isUnnamed {
		return message.Word("the member " + a.name)
	}
	return message.Member(a.name)
}

// removeCommand returns the command that removes the member.
func (a absence) removeCommand() message.Command {
	if a.sharesName || a.isUnnamed {
		return message.RunOnMember("remove", message.Word(a.id))
	}
	return message.RunOnMember("remove", message.Member(a.name))
}

// advice describes an absent member to an operator.
type advice struct {
	summary string       // completes "member NAME is …"
	remedy  message.Text // may need a quorum
	stuck   message.Text // why an operator must act; nil while the absence may end by itself
}

// census is this node's view of the absent members at one moment. Its methods are pure.
type census struct {
	now       time.Time
	self      string // node id
	dataDir   string
	deadAfter time.Duration
	absent    []absence     // sorted by name
	voters    int           // absent ones included; 0 if this node does not know the voters
	survivors []survivor    // sorted by name
	silent    []silentVoter // sorted by name; they are survivors too
	// indexes has the table index of each survivor that has responded, by node id, while the network needs a recovery.
	indexes map[string]uint64
	// defers is set on a node outside raft that finds no leader. It knows the voters only from gossip, so it leaves all
	// advice about the quorum to a survivor.
	defers   bool
	deferred time.Time // since when defers has been set; zero otherwise
}

// survivor is a reachable raft server.
type survivor struct {
	id, name, http string
	isVoter        bool
	hasBadDisk     bool // slow, full or failing
}

// advise derives the advice about a member from its state.
func (c census) advise(a absence) advice {
	switch a.state {
	case stateReplaced:
		return c.adviseReplaced(a)
	case stateOlder:
		return c.adviseOlder(a)
	default:
		return c.adviseStopped(a)
	}
}

func (c census) adviseStopped(a absence) advice {
	adv := advice{
		summary: "down or unreachable",
		remedy: message.Format("start %s, or check the network path to it; if it is "+
			"permanently lost, start a node with its name, its inbox paths, network.join and an empty data_dir", a.subject()),
	}
	if a.isUnnamed { // this node cannot recognize a successor, and may be one itself
		adv.remedy = message.Format("start %s, or check the network path to it; if it runs or is permanently lost, run %s on a voter and follow its remedy",
			a.subject(), message.Run("status").Mention())
	}
	if a.flapping != nil {
		adv = a.flapping.advise(a.subject())
	}
	if a.kept == "" || !a.hasLasted || c.now.Sub(a.since) < c.deadAfter {
		return adv
	}
	adv.stuck = message.Format("it is not removed after network.dead_after, because %s", a.kept)
	if c.hasQuorum() {
		adv.remedy = message.Format("%s; if it gets no successor, run %s", adv.remedy, a.removeCommand())
	}
	return adv
}

func (f flapping) advise(member message.Subject) advice {
	if f.crashes {
		return advice{summary: "failing within seconds of its start", remedy: message.Format("find the cause in the log of %s", member)}
	}
	return advice{
		summary: "running and reaches the other members, but they cannot reach it",
		remedy: message.Format("allow connections from the other members to %s: TCP to its raft port, %s, and TCP and UDP to its gossip port, %s; "+
			"if these are not its addresses, correct its `advertise`", member, f.raft, f.gossip),
	}
}

func (c census) adviseReplaced(a absence) advice {
	successor := message.Member(a.name)
	adv := advice{summary: "replaced by a new node with its name"}
	switch {
	case c.now.Sub(a.replacedAt) < takeoverTime || !c.hasQuorum():
		adv.remedy = message.Format("wait until the new node %s has taken its place", successor)
	case a.isVoter || len(a.inboxes) == 0:
		adv.stuck = message.Of("the new node has not taken its place")
		adv.remedy = message.Format("%s shows why the new node %s does not vote", message.RunOnMember("health"), successor)
	default:
		var inboxes []message.Subject
		for _, id := range a.inboxes {
			inboxes = append(inboxes, message.CollectorID(id))
		}
		adv.stuck = message.Format("the new node has not taken over %s", list(inboxes))
		adv.remedy = message.Format("give the new node %s each of these inboxes with its former path or id, and it receives the queued "+
			"files; if they are no longer needed, run %s", successor, a.removeCommand())
	}
	return adv
}

func (c census) adviseOlder(a absence) advice {
	member := a.subject()
	rejoin := message.Run("rejoin")
	adv := advice{summary: "of an older generation of the network"}
	switch a.older {
	case olderUnseen:
		adv.remedy = message.Format("if %s still has its data_dir, start it and run %s there; if it is lost, restore it with %s, or start a node with its name, "+
			"its inbox paths and an empty data_dir; if it gets no successor, run %s", member, rejoin.Mention(),
			message.Run("backup restore").With("--rejoin").Mention(), a.removeCommand())
	case olderWaiting:
		adv.stuck = message.Of("it runs, and waits for an operator")
		adv.remedy = message.Format("run %s on %s", rejoin.Mention(), member)
	case olderReplaced:
		adv.stuck = message.Of("it runs beside the member that has replaced it")
		adv.remedy = message.Format("run %s on the former machine of %s, and follow its remedy", message.Run("status").Mention(), member)
	}
	return adv
}

// problems implements [Network.MemberProblems].
func (c census) problems() (all []MemberProblem) {
	for _, a := range c.absent {
		if a.hasLasted {
			all = append(all, MemberProblem{a.label(), a.since, c.condition(a)})
		}
	}
	for _, v := range c.silent {
		if v.hasLasted {
			all = append(all, MemberProblem{v.name, v.since, v.condition()})
		}
	}
	if lost := c.redundancy(); !lost.OK() {
		all = append(all, MemberProblem{"", lost.Since, lost})
	}
	return all
}

// describe returns the state of an absent member and the start of its absence.
func (c census) describe(a absence) string {
	if a.isRunning {
		return c.advise(a).summary
	}
	if a.hasRelapsed {
		return c.advise(a).summary + "; only short contacts since " + formatTime(a.since)
	}
	return c.advise(a).summary + "; no contact since " + formatTime(a.since)
}

// condition describes an absent member. Without a quorum, the quorum's remedy applies, unless the member only needs
// to be started and has no vote.
func (c census) condition(a absence) spool.Condition {
	adv := c.advise(a)
	if a.isVoter || a.state != stateStopped {
		adv.remedy = message.First(c.quorumRemedy(), adv.remedy)
	}
	out := spool.Waiting(spool.CodeAbsent, "member "+a.label()+" is "+c.describe(a), adv.remedy)
	if adv.stuck != nil {
		out.SetReason("%s; %s", out.ReasonText(), adv.stuck)
	}
	if adv.stuck != nil || (a.isVoter && c.needsRecovery()) {
		out.Status = spool.StatusStuck
	}
	out.Since = a.since
	return out
}

// redundancy reports that absent or silent voters have left the network without any failure tolerance.
func (c census) redundancy() spool.Condition {
	if c.defers && c.now.Sub(c.deferred) >= absenceGrace {
		out := spool.Waiting(spool.CodeRedundancy, "the network has had no leader since "+formatTime(c.deferred), c.quorumRemedy())
		out.Since = c.deferred
		return out
	}
	lost := c.lostVoters()
	tolerated := c.voters - voters.Quorum(c.voters)
	if c.defers || tolerated <= 0 || len(lost) < tolerated {
		return spool.Condition{}
	}
	last := lost[tolerated-1] // its absence used up the tolerance
	reason := fmt.Sprintf("the network has had no spare voter since %s: %d of %d voters are reachable",
		formatTime(last.Since), c.votes()-len(c.silent), c.voters)
	if c.hasQuorum() {
		reason += ", and if one more fails, it accepts no changes"
	}
	out := spool.Waiting(spool.CodeRedundancy, reason, last.RemedyText())
	out.Since = last.Since
	return out
}

// lostVoters returns the condition of each voter whose absence or silence has lasted, the oldest first.
func (c census) lostVoters() (lost []spool.Condition) {
	for _, a := range c.absentVoters() {
		if a.hasLasted {
			lost = append(lost, c.condition(a))
		}
	}
	for _, v := range c.silent {
		if v.hasLasted {
			lost = append(lost, v.condition())
		}
	}
	slices.SortStableFunc(lost, func(x, y spool.Condition) int { return x.Since.Compare(y.Since) })
	return lost
}

// list joins subjects with commas.
func list(subjects []message.Subject) (text message.Text) {
	for i, s := range subjects {
		if i > 0 {
			text = message.Format("%s, ", text)
		}
		text = message.Format("%s%s", text, s)
	}
	return text
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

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
