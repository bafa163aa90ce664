package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Search collects the steps of one trace. It is not safe for concurrent use.
type Search struct {
	Wanted outbox.Query    // the name or id to search for
	Events []history.Event // the matching events of the history

	node  string            // this node's name
	names map[string]string // node names by id
	steps []httpapi.Step
	limit int // of steps; 0 means maxSteps

	claimed map[claimKey]bool // the files whose claims have a step
	copied  []string          // the names of the copied directories
}

// claimKey identifies a file of an outbox. The id has no epoch, because a stand-in knows the file under another one.
type claimKey struct {
	outbox, name string
	id           spool.ID
}

// Add adds a step on this node.
func (s *Search) Add(step httpapi.Step) {
	step.Node = s.node
	step.Copied = slices.Contains(s.copied, step.Spool)
	s.steps = append(s.steps, step)
}

// MarkCopied records that an outbox is a copied directory. It must precede the steps of that outbox.
func (s *Search) MarkCopied(outbox string) { s.copied = append(s.copied, outbox) }

// has reports whether a matching step has been added.
func (s *Search) has(is func(httpapi.Step) bool) bool { return slices.ContainsFunc(s.steps, is) }

// AddClaim adds one step for the claim of a file, however many recipients it has.
func (s *Search) AddClaim(step httpapi.Step, at time.Time) {
	at = at.UTC().Truncate(time.Microsecond) // the precision of the history
	if at.IsZero() {
		return
	}
	wasMarked := s.markClaimed(step)
	isSameClaim := func(o httpapi.Step) bool {
		isSameName := o.Spool == step.Spool && o.Name == step.Name
		return o.Step == httpapi.StepTaken && isSameName && (o.ID == step.ID || o.At.Equal(at))
	}
	if wasMarked || s.has(isSameClaim) {
		return
	}
	s.Add(httpapi.Step{Step: httpapi.StepTaken, At: &at, Name: step.Name, ID: step.ID, Size: step.Size, Spool: step.Spool})
}

// markClaimed records that the claim of a step's file needs no further step, and reports whether that was known.
func (s *Search) markClaimed(step httpapi.Step) (wasMarked bool) {
	id, err := spool.ParseID(step.ID)
	if err != nil {
		return false
	}
	id.Epoch = 0
	if s.claimed == nil {
		s.claimed = map[claimKey]bool{}
	}
	k := claimKey{step.Spool, step.Name, id}
	wasMarked = s.claimed[k]
	s.claimed[k] = true
	return wasMarked
}

// WasRetained reports whether the history shows that a queue has delivered and retained a file.
func (s *Search) WasRetained(id, queue string) bool {
	return slices.ContainsFunc(s.Events, func(e history.Event) bool {
		return e.Retained && e.Kind == history.Delivered && e.Queue == queue && e.ID == id
	})
}

// Claim describes how an outbox has claimed a file.
type Claim struct {
	Name string
	At   time.Time // the earliest known time, which may be later than the claim
	Size *int64    // nil if it is unknown
}

// ClaimOfID returns what the history and the steps so far show about the wanted id in an outbox. ok is false if the
// search is not for an id, or has not found it there.
func (s *Search) ClaimOfID(outbox string) (c Claim, ok bool) {
	add := func(id, in, name string, at time.Time, size *int64) {
		if id != s.Wanted.Name || in != outbox || at.IsZero() {
			return
		}
		c.Size = cmp.Or(c.Size, size)
		if !ok || at.Before(c.At) {
			c.Name = name
			c.At = at
			ok = true
		}
	}
	for _, e := range s.Events {
		add(e.ID, e.Spool, e.Name, e.Taken, &e.Size)
	}
	for _, step := range s.steps {
		if step.At != nil {
			add(step.ID, step.Spool, step.Name, *step.At, step.Size)
		}
	}
	return c, ok
}

// addEvents adds the steps from the history.
func (s *Search) addEvents() {
	for _, e := range s.Events {
		step := s.stepOf(e)
		claimed := step
		claimed.ID = cmp.Or(e.FormerID, e.ID)
		s.AddClaim(claimed, e.Taken)
		if e.FormerID != "" {
			s.markClaimed(step) // the new id is not a new claim
		}
		if !s.has(func(o httpapi.Step) bool { return o.ID == step.ID && o.Spool == step.Spool && overrides(o, e) }) {
			s.Add(step)
		}
	}
}

// stepOf converts a history event to a step.
func (s *Search) stepOf(e history.Event) httpapi.Step {
	step := httpapi.Step{
		At:                Time(e.At),
		Step:              string(e.Kind),
		Name:              e.Name,
		PublishedAs:       e.As,
		ID:                e.ID,
		Size:              &e.Size,
		SHA256:            digestText(e.SHA),
		Spool:             e.Spool,
		Queue:             e.Queue,
		To:                e.To,
		Peer:              cmp.Or(s.names[e.Peer], e.Peer),
		Attempts:          e.Attempts,
		Reason:            e.Reason,
		PossibleDuplicate: e.PossibleDuplicate,
	}
	step.Retained = e.Retained && e.Kind == history.Delivered
	step.SavedBytes = e.Saved
	step.Superseded = e.Superseded
	step.Winner = e.Winner
	step.TakenOver = e.TakenOver
	step.Repeated = e.Repeated
	step.Worker = e.Worker
	if e.Kind == history.Received {
		step.Peer = e.SenderName(s.names)
		step.PeerVerified = e.Verified
		step.ClaimedHops = e.UnverifiedHops(s.names)
	}
	if e.Input != "" {
		step.ResultOf = &httpapi.Input{Name: e.Input, Sender: e.InputSender, Via: e.Via}
	}
	return step
}

// digestText returns a digest in hexadecimal, or "" if it is unknown.
func digestText(d spool.Digest) string {
	if d == (spool.Digest{}) {
		return ""
	}
	return d.String()
}

// overrides reports whether an existing step makes a history event with the same id redundant or false.
// There are two cases:
//
//   - After a crash, version 0.4.0 recorded a received file again, without a sender. Any other repeated id
//     is an idempotency key that was used for another publication.
//   - A dead letter that still exists has a step of its own. That step repeats the event that created the
//     dead letter, and proves that any recorded retry or removal failed.
func overrides(step httpapi.Step, e history.Event) bool {
	if e.Kind == history.Received {
		mayBeOld := !e.Verified && !e.Worker
		hasSameNames := step.Name == e.Name && step.PublishedAs == e.As
		return step.Step == httpapi.StepReceived && mayBeOld && hasSameNames && step.SHA256 == digestText(e.SHA)
	}
	isAboutDeadLetter := e.Kind == history.SetAside || e.Kind == history.Retried || e.Kind == history.Removed
	return step.Step == httpapi.StepSetAside && step.Now && isAboutDeadLetter
}

// errTooMany ends a search that has too many results.
var errTooMany = fmt.Errorf("more than %d files match; the trace is incomplete", maxSteps)

// CheckLimit returns an error if the search has too many steps. The Locator must then stop.
func (s *Search) CheckLimit() error {
	if len(s.steps) >= cmp.Or(s.limit, maxSteps) {
		return errTooMany
	}
	return nil
}

// AddDead adds a step for a dead letter of an outbox's queue.
func (s *Search) AddDead(d httpapi.DeadFile, queue string) {
	retry, remove := deadCommands(d)
	remedy := message.Format("%s sends it again, and %s deletes it", retry, remove)
	if d.Code == outbox.CodeDiffers {
		remedy = message.Format("%s deletes it; a retry fails again unless you restore the delivered content", remove)
	}
	s.addDead(d, queue, remedy)
}

// AddFailed adds a step for a dead letter of an inbox. isTracked says that the inbox reports outcomes to its senders.
func (s *Search) AddFailed(d httpapi.DeadFile, isTracked bool) {
	retry, remove := deadCommands(d)
	remedy := message.Format("%s returns it to the inbox, and %s deletes it", retry, remove)
	if isTracked {
		remedy = message.Format("%s; on the sender, %s lists it, and these commands do the same", remedy, message.Run("dead ls").Mention())
	}
	s.addDead(d, "", remedy)
}

func deadCommands(d httpapi.DeadFile) (retry, remove message.Command) {
	id := message.Word(d.ID)
	return message.Run("dead retry", id), message.Run("dead rm", id).With("--yes")
}

func (s *Search) addDead(d httpapi.DeadFile, queue string, remedy message.Text) {
	step := httpapi.Step{
		Step:     httpapi.StepSetAside,
		Now:      true,
		At:       Time(d.At),
		Name:     d.Name,
		ID:       d.ID,
		Size:     &d.Size,
		Spool:    d.Spool,
		Queue:    queue,
		Attempts: d.Attempts,
	}
	step.SetCondition(spool.Stuck(spool.CodeDeadLetters, d.WithoutOutput().Reason, remedy)) // only an admin may see a command's output
	s.Add(step)
}

// SortSteps sorts past events by time, followed by the file's current locations by name.
func SortSteps(steps []httpapi.Step) {
	at := func(step httpapi.Step) time.Time {
		if step.At == nil {
			return time.Time{}
		}
		return *step.At
	}
	slices.SortStableFunc(steps, func(a, b httpapi.Step) int {
		if a.Now != b.Now {
			return map[bool]int{true: 1, false: -1}[a.Now]
		}
		if order := httpapi.CompareNames(a.CollectorName, b.CollectorName); order != 0 && a.Now {
			return order
		}
		return at(a).Compare(at(b))
	})
}

// FileExists reports whether name is a valid name and a regular file in dir. It follows no symbolic link below dir.
func FileExists(open func(path string) (disk.Dir, error), dir, name string) bool {
	if spool.CheckTreePath(name) != nil {
		return false
	}
	top, err := open(dir)
	if err != nil {
		return false
	}
	defer func() { _ = top.Close() }() // it was only read
	st, err := disk.NewTree(top).Stat(name)
	return err == nil && st.Mode.IsRegular()
}

// Time converts a time for a step: to UTC, or to nil if it is zero.
func Time(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return new(t.UTC())
}
