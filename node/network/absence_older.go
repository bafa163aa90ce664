package network

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/network/generation"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// olderState says what is known about a member of an older generation.
type olderState int

const (
	olderUnseen   olderState = iota // it has not responded since the generation began
	olderWaiting                    // it runs, and waits for its operator
	olderUnaware                    // it runs a version without generations, and so still serves sites
	olderReplaced                   // it runs, and so does its successor
)

// addOlder gives the running members of older generations their state. The catalogue lacks the members that joined after a
// backup. running has the reachable members by their names in lower case.
func (c *census) addOlder(found []generation.Older, running map[string]membership.Member) {
	for _, o := range found {
		successor, isTaken := running[strings.ToLower(o.Name)]
		hasRejoined := isTaken && successor.NodeID == o.NodeID && o.NodeID != c.self && !o.IsUnaware
		if hasRejoined {
			continue
		}
		i := slices.IndexFunc(c.absent, func(a absence) bool { return a.id == o.NodeID })
		if i < 0 {
			i, c.absent = len(c.absent), append(c.absent, absence{id: o.NodeID, name: o.Name})
		}
		a := &c.absent[i]
		a.state, a.older, a.isRunning = stateOlder, olderWaiting, true
		switch {
		case o.IsUnaware:
			a.older = olderUnaware
		case isTaken:
			a.older = olderReplaced
		}
	}
}

func (c census) adviseOlder(a absence) advice {
	member, rejoin := a.subject(), message.Run("rejoin")
	adv := advice{summary: "of an older generation of the network"}
	switch a.older {
	case olderUnseen:
		adv.remedy = message.Format("if %s still has its data_dir, start it and run %s there; if it is lost, restore it with %s, or start a node with its name, "+
			"its inbox paths and an empty data_dir; if it gets no successor, run %s", member, rejoin.Mention(),
			message.Run("backup restore").With("--rejoin").Mention(), a.removeCommand())
	case olderWaiting:
		adv.stuck, adv.remedy = message.Of("it runs, and waits for an operator"), message.Format("run %s on %s", rejoin.Mention(), member)
	case olderUnaware:
		adv.stuck = message.Of("its version does not notice that, so it still serves sites with its outdated table")
		adv.remedy = message.Format("stop %s now; upgrade it, start it, and run %s there", member, rejoin.Mention())
	case olderReplaced:
		adv.stuck = message.Of("it runs beside the member that has replaced it")
		adv.remedy = message.Format("run %s on the former machine of %s, and follow its remedy", message.Run("status").Mention(), member)
	}
	return adv
}
