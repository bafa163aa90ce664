package httpapi

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The kinds of pause. A pause covers all queues of an outbox, the queue of one name in every outbox
// of the node, or everything that the node sends to a collector. On the collector's own node, the last
// kind also stops all other senders.
const (
	PauseOutbox    = "outbox"
	PauseQueue     = "queue"
	PauseCollector = "collector"
)

// PauseNoun returns the word that messages use for the kind of a pause.
func PauseNoun(kind string) string {
	if kind == PauseCollector {
		return "inbox"
	}
	return kind
}

// Pause holds files in their queues. New files are still added to paused queues.
type Pause struct {
	Kind  string    `json:"kind" schema:"PauseKind"`
	Name  string    `json:"name"`
	By    string    `json:"by,omitempty"`  // who requested the pause
	Why   string    `json:"why,omitempty"` // free text
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"` // when the pause expires; omitted if it lasts until resumed
	// Unrouted is set if an adoption has paused the outbox. Its files then stay where they are, and enter no queue.
	Unrouted bool `json:"unrouted,omitempty"`
	// Inbox is set if the collector was on this node when it was paused. Its inbox then rejects the files of all
	// senders.
	Inbox bool `json:"inbox,omitempty"`
	// CollectorName names a paused collector, or the collector of a paused queue.
	CollectorName string `json:"collector_name,omitempty"`
}

// String describes the pause without its kind and name.
func (p Pause) String() string {
	text := "paused"
	if p.By != "" {
		text += " by " + p.By
	}
	if !p.Until.IsZero() {
		form := "2006-01-02 15:04 UTC"
		if p.Until.Sub(p.Since) < time.Hour {
			form = "2006-01-02 15:04:05 UTC"
		}
		text += " until " + p.Until.UTC().Format(form)
	}
	if p.Why != "" {
		text += ": " + p.Why
	}
	return text
}

// CollectorNameIn returns the value of CollectorName that follows from names.
func (p Pause) CollectorNameIn(names CollectorNames) string {
	switch p.Kind {
	case PauseCollector:
		return names.Name(p.Name)
	case PauseQueue:
		return names.OfQueue(p.Name)
	}
	return ""
}

// Command returns the command pause or resume for this pause.
func (p Pause) Command(name string) message.Command {
	return message.Run(name, message.Word(p.Kind), message.Subject{Kind: message.Kind(p.Kind), ID: p.Name})
}

// Condition describes the pause on the node that has it.
func (p Pause) Condition() spool.Condition {
	meanwhile := "new files are queued"
	if p.Inbox {
		meanwhile = "senders keep their files or use other inboxes"
	}
	c := spool.Waiting(spool.CodePaused, p.String(), message.Format("%s ends the pause; until then, %s", p.Command("resume"), meanwhile))
	c.Since = p.Since
	return c
}

// Problem returns the response of an inbox that has this pause. It wraps ErrUnavailable.
func (p Pause) Problem() *Problem {
	problem := Problemf(ErrUnavailable, "%s", p.String())
	problem.Paused = true
	return problem
}

// Paused is the response to a request for a pause. It describes the first pause that the request has set.
type Paused struct {
	Pause
	Others []Pause `json:"others,omitempty"` // the further pauses, if the name selects a node with several inboxes
	// Warning is set if the pause stops no files, because the node neither has the inbox nor sends to it. It has a remedy.
	Warning string `json:"warning,omitempty"`
}

// All returns all pauses that the request has set.
func (p Paused) All() []Pause { return append([]Pause{p.Pause}, p.Others...) }

// PauseChange is a request to pause or resume. Resuming uses only Kind and Name.
type PauseChange struct {
	Kind string `json:"kind" schema:"PauseKind"`
	Name string `json:"name"`                       // as in the commands; the name of a node selects all its inboxes
	For  string `json:"for,omitempty" example:"2h"` // a duration; without it, the pause lasts until resumed
	By   string `json:"by,omitempty"`               // who requests the pause; the default is the caller's address
	Why  string `json:"why,omitempty"`              // free text
}

// PauseNames returns the values of [Pause.Name] that an operator's name selects among the registered collectors and
// some lists of queues. It returns the name itself if nothing matches. The name of a node selects all its collectors.
// The name of a cluster selects its only queue in the first list that has the cluster.
func (c Catalog) PauseNames(kind, name string, lists ...[]string) ([]string, error) {
	if kind == PauseOutbox {
		return []string{name}, nil
	}
	isInCluster := func(queue string) bool {
		cluster, _, _ := CutQueueName(queue)
		return cluster == name
	}
	for _, queues := range lists {
		if kind == PauseQueue && slices.ContainsFunc(queues, isInCluster) {
			queue, err := c.FindAmong(name, queues)
			return []string{queue}, err
		}
	}
	found := c.Select(name, slices.Concat(c.Registered, slices.Concat(lists...)))
	if len(found) == 0 {
		return []string{name}, nil
	}
	if kind == PauseCollector {
		for i, queue := range found {
			_, found[i], _ = CutQueueName(queue)
		}
	}
	return slices.Compact(found), nil
}

// ResumeNames is like PauseNames for the active pauses of a node, whose collectors may have left the table. If the
// name selects some of these pauses, the result has only their names.
func (c Catalog) ResumeNames(kind, name string, pauses []Pause) ([]string, error) {
	var active, queues []string
	for _, p := range pauses {
		if p.Kind != kind {
			continue
		}
		queue := p.Name
		if kind == PauseCollector {
			cluster, _ := CutCollectorArgument(c.Name(p.Name))
			queue = QueueName(cluster, p.Name)
		}
		active = append(active, p.Name)
		queues = append(queues, queue)
	}
	names, err := c.PauseNames(kind, name, queues)
	paused := slices.DeleteFunc(slices.Clone(names), func(one string) bool { return !slices.Contains(active, one) })
	if len(paused) > 0 {
		return paused, err
	}
	return names, err
}
