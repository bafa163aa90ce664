package message

import (
	"cmp"
	"slices"
	"strings"
)

// Detail is the structure of a condition's reason and remedy, or of one sentence, which is then the reason.
type Detail struct {
	Node  string `json:"node,omitempty"`  // name of the node that has the problem, or has observed it
	Site  bool   `json:"site,omitempty"`  // that node is a site
	Sudo  bool   `json:"sudo,omitempty"`  // commands on that node need sudo
	Local bool   `json:"local,omitempty"` // the whole remedy applies to the machine of that node
	// Windows is set if that node runs Windows. Its commands then have no sudo, and are quoted for cmd and PowerShell.
	Windows bool `json:"windows,omitempty"`
	// Cause distinguishes problems that have the same code and subjects. Its value has no other meaning.
	Cause string `json:"cause,omitempty"`
	// Reason has the parts of the reason. It is omitted if they are only words.
	Reason Text `json:"reason,omitempty"`
	// Remedy has the parts of the remedy. It may be omitted if they are only words.
	Remedy Text `json:"remedy,omitempty"`
}

// MapSteps is [Text.MapSteps] for the reason and the remedy.
func (d Detail) MapSteps(f func(Command) Command) Detail {
	d.Reason = d.Reason.MapSteps(f)
	d.Remedy = d.Remedy.MapSteps(f)
	return d
}

// Origin returns the place that has rendered d first, as far as d describes it.
func (d Detail) Origin() Place {
	return Place{Node: d.Node, Member: !d.Site, Service: d.Sudo, System: systemOf(d.Windows)}
}

// Names translates the ids of collectors. See httpapi.CollectorNames.
type Names interface {
	Name(id string) string        // "" if it is unknown
	Node(id string) string        // "" if it is unknown
	OfQueue(queue string) string  // "" if it is unknown
	Argument(id string) string    // id if it has no unambiguous name
	RunsWindows(node string) bool // false if it is unknown
	Host(node string) string      // "" unless the node is a worker with a generated name
}

// Place is a node that shows conditions to an operator. The zero value is an unknown node.
type Place struct {
	Node   string // its name
	Member bool   // it is not a site, so it runs the commands of members and forwards commands to other nodes
	// Service reports that the network has a network key and the node is the installed service. Commands
	// then need sudo, because only root and the service can read the node's token for local commands.
	Service    bool
	System     System
	ConfigFile string // completes the commands that read the configuration; may be empty
	// IsDefaultConfig reports that commands find ConfigFile without --config.
	IsDefaultConfig bool
	// Names is called only for a text that names a collector, a site or another node. It may be nil.
	Names func() Names
	// Accepts reports whether a site runs a command that a member forwards to it. nil accepts none.
	Accepts func(Command) bool
}

// Render returns a reason and a remedy as they read at p, and their structure with the names that p knows.
// A Detail without a Node belongs to p. The structure can be rendered again at any other place.
//
// A command for another node gets --node or --site if p can forward it. Otherwise "on NODE" follows it.
// Another node's local remedy without commands begins with "on NODE: ". A worker's host follows its first mention in
// the reason, and in the remedy.
func (p Place) Render(d Detail) (reason, remedy string, _ Detail) {
	if d.Node == "" {
		d = p.adopt(d)
	}
	r := renderer{reader: p, origin: d}
	d.Reason = r.resolve(d.Reason)
	d.Remedy = r.resolve(d.Remedy)
	reason = r.format(d.Reason)
	remedy = r.format(d.Remedy)
	if d.Local && !r.isOwn() && remedy != "" && d.Remedy.Steps() == nil {
		remedy = "on " + d.Node + r.hostOf(d.Node) + ": " + remedy
	}
	return reason, remedy, d
}

// Text renders a text of p itself.
func (p Place) Text(t Text) string {
	_, text, _ := p.Render(Detail{Remedy: t})
	return text
}

// adopt records what other nodes must know to render a Detail of p.
func (p Place) adopt(d Detail) Detail {
	d.Node = p.Node
	d.Site = !p.Member
	d.Sudo = p.Service
	d.Windows = p.System.IsWindows()
	return d.MapSteps(func(c Command) Command {
		if c.readsConfig() && p.ConfigFile != "" {
			if !p.IsDefaultConfig {
				c.Args = slices.Concat([]Subject{Word("--config"), Word(p.ConfigFile)}, c.Args)
			}
			c.Root = c.Root || p.Service // the file names secrets
		}
		c.Forwardable = c.isLocal() && c.hasNodeFlag() && p.acceptsForwarded(c)
		return c
	})
}

// acceptsForwarded reports whether the node runs a command that another node forwards to it.
func (p Place) acceptsForwarded(c Command) bool {
	if p.Member {
		return true
	}
	return p.Accepts != nil && p.Accepts(c)
}

// renderer renders the texts of one node for a reader.
type renderer struct {
	origin Detail
	reader Place
}

func (r renderer) isOwn() bool { return r.origin.Node == r.reader.Node }

// forwards reports whether the reader runs a command for the origin.
func (r renderer) forwards(c Command) bool {
	return !r.isOwn() && c.Forwardable && c.hasNodeFlag() && r.reader.Member
}

// needsLogin reports whether a command must be typed on the origin, which is another node.
func (r renderer) needsLogin(c Command) bool { return c.isLocal() && !r.isOwn() && !r.forwards(c) }

// resolve returns a copy of t with the names of its subjects and the nodes of its steps. An argument gets only
// a name that is known where it is typed.
func (r renderer) resolve(t Text) Text {
	t = t.MapSteps(func(c Command) Command {
		c.Args = slices.Clone(c.Args)
		for i, arg := range c.Args {
			if !r.needsLogin(c) {
				c.Args[i].Name = r.argumentName(arg)
			}
		}
		if c.isLocal() {
			c.Node = r.origin.Node
		} else if c.Collector != nil && r.reader.Names != nil {
			c.Node = cmp.Or(r.reader.Names().Node(c.Collector.ID), c.Node)
		}
		return c
	})
	for i, part := range t {
		if s := part.Subject; s != nil {
			t[i].Subject = &Subject{Kind: s.Kind, ID: s.ID, Name: cmp.Or(r.name(*s), s.Name)}
		}
	}
	return t
}

// name returns the name of a subject in a sentence, or "" if the reader does not know one.
func (r renderer) name(s Subject) string {
	switch names := r.reader.Names; {
	case s.Kind == KindNode:
		return r.origin.Node
	case names == nil:
	case s.Kind == KindQueue:
		return names().OfQueue(s.ID)
	case s.Kind == KindCollector, s.Kind == KindInbox && names().Node(s.ID) == r.origin.Node:
		return names().Name(s.ID)
	}
	return ""
}

// argumentName returns the word that an operator types instead of the id of an argument, or "".
func (r renderer) argumentName(s Subject) string {
	if s.Kind == KindNode || r.name(s) == "" {
		return s.Name
	}
	id := s.ID[strings.IndexByte(s.ID, '@')+1:]
	if word := r.reader.Names().Argument(id); word != id {
		return word
	}
	return ""
}

func (r renderer) format(t Text) string {
	var b strings.Builder
	var named []string
	for _, part := range t {
		switch s := part.Subject; {
		case part.Step != nil:
			b.WriteString(r.quoted(*part.Step) + r.location(*part.Step))
		case s == nil:
			b.WriteString(part.Words)
		case s.Kind == KindNode && r.isOwn():
			b.WriteString("this node")
		default:
			b.WriteString(cmp.Or(ShortName(s.Name), s.ID))
		}
		if node := r.nodeOf(part); node != "" && !slices.Contains(named, node) {
			named = append(named, node)
			b.WriteString(r.hostOf(node))
		}
	}
	return b.String()
}

// nodeOf returns the node that a part names, or "". For a step, that is where it runs, or else what it acts on.
func (r renderer) nodeOf(part Part) string {
	c := part.Step
	switch {
	case part.Subject != nil:
		return r.nodeOfSubject(*part.Subject)
	case c == nil:
		return ""
	case c.Collector != nil, c.isLocal() && !r.isOwn():
		return c.Node
	case len(c.Args) > 0:
		return r.nodeOfSubject(c.Args[0])
	}
	return ""
}

func (r renderer) nodeOfSubject(s Subject) string {
	switch {
	case s.Kind == KindSite:
		return s.ID
	case s.Kind == KindNode:
		return r.origin.Node
	case r.name(s) == "":
		return ""
	}
	return r.reader.Names().Node(s.ID[strings.IndexByte(s.ID, '@')+1:])
}

// hostOf returns the words that follow the name of a worker, or "" for any other node.
func (r renderer) hostOf(node string) string {
	if r.reader.Names == nil || node == r.reader.Node {
		return ""
	}
	if host := r.reader.Names().Host(node); host != "" {
		return " (host " + host + ")"
	}
	return ""
}

// quoted returns a command between backticks, in the form of the system on which it is typed.
func (r renderer) quoted(c Command) string {
	if r.forwards(c) {
		flag := "--node"
		if r.origin.Site {
			flag = "--site"
		}
		c = c.With(flag, Word(r.origin.Node))
	}
	on := r.system(c)
	words := c.words(on)
	for i, word := range words {
		words[i] = on.Quote(word)
	}
	switch line := strings.Join(words, " "); {
	case !r.needsSudo(c):
		return "`" + line + "`"
	case on.IsWindows():
		return "`" + line + "` as administrator"
	default:
		return "`sudo " + line + "`"
	}
}

// system returns the system on which a command is typed. A site thus has no say in the quoting of a command that the
// reader runs for it.
func (r renderer) system(c Command) System {
	switch {
	case c.AnyMember:
		return Unix
	case c.Collector != nil:
		return systemOf(r.runsWindows(c.Node))
	case r.needsLogin(c):
		return systemOf(r.origin.Windows)
	}
	return r.reader.System
}

// runsWindows reports whether a node is known to run Windows.
func (r renderer) runsWindows(node string) bool {
	switch node {
	case "":
		return false
	case r.reader.Node:
		return r.reader.System.IsWindows()
	case r.origin.Node:
		return r.origin.Windows
	}
	return r.reader.Names != nil && r.reader.Names().RunsWindows(node)
}

func (r renderer) needsSudo(c Command) bool {
	switch {
	case c.Root || !c.usesAPI():
		return c.Root
	case r.needsLogin(c):
		return r.origin.Sudo
	}
	return r.reader.Service // the nodes of a network are usually installed alike
}

// location says where a command runs, unless it runs at the reader.
func (r renderer) location(c Command) string {
	switch {
	case r.needsLogin(c):
		return " on " + r.origin.Node
	case c.Collector != nil:
		return " on " + cmp.Or(c.Node, "the node of inbox "+c.Collector.ID)
	case c.AnyMember && !r.reader.Member:
		return " on a member"
	}
	return ""
}
