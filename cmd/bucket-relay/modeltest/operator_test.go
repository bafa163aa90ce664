package modeltest

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// roundTime is how long the operator waits before reading the problems again.
	roundTime = 20 * time.Second
	// noticeTime is how long the members may take to raise an alarm.
	noticeTime = 80 * time.Second
	// joinTime is the same for a member that has yet to join a network. Its status is waiting for two minutes.
	joinTime = 130 * time.Second
	// patience is how long a problem must outlast the first step of its remedy before the operator takes a later one.
	patience = 2 * time.Minute
	// repairTime limits a repair.
	repairTime = 30 * time.Minute
)

// operator repairs a world. It knows which machines are lost and has their backups. It takes every other decision from
// the remedies that the members print.
type operator struct {
	*world
	usesBackups bool                 // it replaces a lost member with `backup restore --rejoin`, not with an empty node
	since       map[string]time.Time // by member and remedy: when it was first read after the last action
}

// alarms returns the problems of a running member that fail `status --check`. It omits the problems of sites, and the files
// that are kept for a revoked site, because the operator leaves such a site revoked.
func (m *machine) alarms() []httpapi.ListedProblem {
	m.world.t.Helper()
	list, err := m.client().Problems(m.world.t.Context())
	m.world.must(err)
	return slices.DeleteFunc(list.Problems, func(p httpapi.ListedProblem) bool {
		_, receiver, _ := strings.Cut(p.CollectorName, " on ")
		site := m.world.named(receiver)
		isKept := site != nil && m.world.ledger.revoked[site.token]
		return !p.Severity.IsAlarm() || p.Kind == "site" || p.Kind == "fleet" || isKept
	})
}

// repair follows the remedies until no member has raised an alarm for noticeTime, and then checks the world.
func (o *operator) repair() {
	o.t.Helper()
	if len(running(o.members)) == 0 {
		o.startFirst()
	}
	began := time.Now()
	for acted, alarmed := began, began; time.Since(alarmed) < noticeTime; {
		if time.Since(began) > repairTime {
			o.t.Fatalf("the remedies do not repair the network: %q%s", o.since, o.describe())
		}
		o.pass(roundTime)
		if time.Since(acted) >= noticeTime {
			o.wantNoFalseOK()
		}
		hasAlarm, hasActed := o.round()
		if hasAlarm {
			alarmed = time.Now()
		}
		if hasActed {
			acted, o.since = time.Now(), nil
		}
	}
	o.wantWhole()
}

// startFirst follows the table in the manual, because no member runs that could print a remedy.
func (o *operator) startFirst() {
	if i := slices.IndexFunc(o.members, func(m *machine) bool { return !m.isLost }); i >= 0 {
		o.logf("operator: start %s", o.members[i].name)
		o.start(o.members[i])
		return
	}
	o.restoreAlone(o.members[0])
}

// round takes at most one action.
func (o *operator) round() (hasAlarm, hasActed bool) {
	for _, m := range running(o.members) {
		for _, p := range m.alarms() {
			hasAlarm = true
			key := m.name + ": " + p.Remedy
			if _, isKnown := o.since[key]; !isKnown {
				put(&o.since, key, time.Now())
			}
			if o.follow(m, p, time.Since(o.since[key]) >= patience) {
				o.logf("          because %s says: %s; %s", m.name, p.Reason, p.Remedy)
				return true, true
			}
		}
	}
	return hasAlarm, false
}

// startsUnnamedMember matches the remedies of a member that does not know the names of the others.
var startsUnnamedMember = regexp.MustCompile(`has another member, start it|start a member that still has|start the member at`)

// follow takes the first step of a remedy that has an effect. persists permits the steps that the remedy offers only if
// members are lost for good.
func (o *operator) follow(m *machine, p httpapi.ListedProblem, persists bool) (hasActed bool) {
	if p.Detail == nil {
		return false
	}
	words := ""
	for _, part := range p.Detail.Remedy {
		words += strings.ToLower(part.Words)
		if part.Subject != nil {
			words += part.Subject.ID
		}
		isAlternative := strings.Contains(words, "if ")
		switch {
		case startsUnnamedMember.MatchString(words) && o.startOthers():
			return true
		case part.Subject != nil && part.Subject.Kind == message.KindMember && o.bringBack(part.Subject.ID):
			return true
		case part.Step != nil && (persists || !isAlternative) && o.run(m, *part.Step):
			return true
		}
	}
	return false
}

// startOthers starts the stopped members that have a disk.
func (o *operator) startOthers() (hasActed bool) {
	for _, m := range o.members {
		if !m.isLost && o.bringBack(m.name) {
			hasActed = true
		}
	}
	return hasActed
}

// bringBack starts a stopped member, or gives a lost member a successor.
func (o *operator) bringBack(name string) (hasActed bool) {
	m := o.named(name)
	switch {
	case m == nil:
		o.t.Fatalf("a remedy names the unknown member %q:%s", name, o.describe())
	case m.Node != nil:
		return false
	case m.isLost && o.usesBackups:
		o.logf("operator: restore %s with --rejoin", name)
		m.restore(m.backups[len(m.backups)-1], backup.Options{Rejoin: true})
	case m.isLost:
		o.logf("operator: start an empty %s", name)
		m.install()
	default:
		o.logf("operator: start %s", name)
	}
	o.start(m)
	return true
}

// run runs a command of a remedy that m has printed. It ignores the commands that give a member up, because every member
// gets a successor.
func (o *operator) run(m *machine, step message.Command) (hasActed bool) {
	var err error
	switch step.Name {
	case "rejoin":
		_, err = m.client().Rejoin(o.t.Context(), httpapi.RejoinRequest{})
	case "recover":
		others := running(o.members)
		o.stop(others...)
		err = m.recoverNetwork(slices.Contains(step.Args, message.Word("--force")))
		o.start(others...)
	case "token revoke":
		err = m.client().RevokeToken(o.t.Context(), step.Args[0].ID)
	case "sites revoke":
		_, err = m.client().RevokeSites(o.t.Context(), httpapi.SiteRevocation{Sites: []string{step.Args[0].ID}})
	case "backup restore":
		o.restoreAlone(m)
	default:
		return false
	}
	o.logf("operator: %s on %s: %v", step.Name, m.name, err)
	return err == nil
}

func (o *operator) restoreAlone(m *machine) {
	o.logf("operator: restore %s with --alone", m.name)
	m.reset()
	m.restore(m.backups[len(m.backups)-1], backup.Options{})
}
