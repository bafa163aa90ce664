package httpapi

import (
	"cmp"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// DeadList is the response to GET /v1/dead: a page of dead letters, ordered by outbox and then by
// claim, oldest first.
type DeadList struct {
	Dead []DeadFile `json:"dead"`
	// More reports that there are more dead letters. They are on the next page or, if Next is
	// empty, beyond what the node can list.
	More bool `json:"more,omitempty"`
	// Next is the value to pass as the parameter `after` to get the next page.
	Next string `json:"next,omitempty"`
	// Total counts all matching dead letters. Only the first page has it, because later pages would
	// have to read everything again.
	Total int `json:"total,omitempty"`
	// AtWorkers counts the files of GET /v1/failed, which GET /v1/dead does not list. No filter applies to it.
	AtWorkers int `json:"at_workers,omitempty"`
	// Time is when the listing began, by the node's clock. A change that passes it as
	// [DeadFilter.Before] does not affect later dead letters.
	//
	// The handler sets it.
	Time time.Time `json:"time,omitzero"`
}

// DeadFile describes one dead letter and its cause. Requests to retry or remove it use its ID.
type DeadFile struct {
	ID        string    `json:"id"`
	Spool     string    `json:"spool"` // name of the outbox, or of the inbox whose command failed
	Name      string    `json:"name"`
	Size      int64     `json:"size"`
	Code      string    `json:"code"`   // stable, kebab-case
	Reason    string    `json:"reason"` // human-readable
	Collector string    `json:"collector,omitempty"`
	Cluster   string    `json:"cluster,omitempty"`
	Delivered []string  `json:"delivered,omitempty"` // collectors that have the file
	Owed      []string  `json:"owed,omitempty"`      // collectors that still lack it
	Attempts  int       `json:"attempts,omitempty"`
	At        time.Time `json:"at"` // when the file became a dead letter, in UTC
	// Output is the last 1000 bytes, at most, that the failed command printed. For a caller
	// without the scope admin it is omitted, and its last line is removed from Reason.
	Output string `json:"output,omitempty"`
	// CollectorName is the cluster and the node, such as `prices on shop-4`. It is omitted if the node's name is unknown.
	CollectorName string `json:"collector_name,omitempty"`
	// Host is the host of the collector, if that is a worker of the command work which the network still knows.
	Host string `json:"host,omitempty"`
	// Stage is the cluster at which a job has failed: Cluster, or a later stage of its chain. Only a failed job has it.
	Stage string `json:"stage,omitempty"`
	// Note says why a file that has failed at its consumer has no error text.
	Note string `json:"note,omitempty"`
}

// DeadFilter selects the dead letters that match all fields that are set. An empty filter selects
// all dead letters.
type DeadFilter struct {
	Spool     string `json:"spool,omitempty"`     // name of the outbox or inbox
	Collector string `json:"collector,omitempty"` // name or id
	Cluster   string `json:"cluster,omitempty"`
	Stage     string `json:"stage,omitempty"` // the cluster at which a job has failed
	Code      string `json:"code,omitempty"`
	Name      string `json:"name,omitempty"` // a glob pattern such as `*.json`, in the syntax of Go's path.Match
	// IDs selects exactly these dead letters, and an empty list selects none. It cannot be combined
	// with the other criteria. The field Before is ignored, because a file gets a new id when it
	// becomes a dead letter again.
	//
	// A nil slice means that IDs is not set.
	IDs []string `json:"ids,omitzero"`
	// Before selects files that became dead letters before that time. By default there is no limit.
	Before time.Time `json:"before,omitzero"`
}

// MaxDeadIDs limits the ids in a [DeadChanged], successes and failures combined. If all were
// failures, the response would be 60 MB, which a [Client] still accepts.
const MaxDeadIDs = 200_000

// DeadChanged is the result of a bulk retry or removal.
//
// Use Done and Fail to fill it in.
type DeadChanged struct {
	Files int `json:"files"` // number of files that were retried or removed
	// IDs are the ids that these files had as dead letters.
	IDs    []string `json:"ids,omitempty"`
	Failed int      `json:"failed,omitempty"` // number of files that are still dead letters, and of unknown ids
	// Errors maps each failed id to an error message.
	Errors map[string]string `json:"errors,omitempty"`
	// AtWorkers counts the files of GET /v1/failed, which a change of dead letters ignores.
	AtWorkers int `json:"at_workers,omitempty"`
	// Notes names the collectors that keep dead letters of the changed files, and says what becomes of those.
	Notes []string `json:"notes,omitempty"`
	// Structures has the structure of the error messages and the notes.
	Structures Structures `json:"structures,omitempty"`
	// Cut reports that IDs and Errors were truncated at 200,000 entries. The numbers in Files and
	// Failed still count all files.
	//
	// The limit is [MaxDeadIDs].
	Cut bool `json:"cut,omitempty"`
	// More reports that the node could not process all files at once. Repeat the request.
	More bool `json:"more,omitempty"`
}

// Done counts a file that was retried or removed.
func (c *DeadChanged) Done(id string) {
	c.Files++
	if c.belowLimit() {
		c.IDs = append(c.IDs, id)
	}
}

// Fail counts a failed file and records the reason. Like every error response, the reason includes
// only text that this package considers safe to show.
func (c *DeadChanged) Fail(id string, err error) {
	c.Failed++
	if !c.belowLimit() {
		return
	}
	if c.Errors == nil {
		c.Errors = map[string]string{}
	}
	p := AdminProblem(OrUnavailable(err))
	reason := strings.ReplaceAll(cmp.Or(p.Detail, p.Title), "\n", ": ") // joined errors have a line each
	c.Errors[id] = c.Structures.Add(message.Format("%s (%s)", p.Structures.Text(fmt.Sprintf("%.200s", reason)), p.Code))
}

// IsUnknown reports whether an id has failed because the node has no such dead letter.
func (c *DeadChanged) IsUnknown(id string) bool {
	return strings.HasSuffix(c.Errors[id], "("+AdminProblem(ErrNotFound).Code+")")
}

// Render makes the error messages read as they should on this node.
func (c *DeadChanged) Render(r Renderer) {
	ids := make([]string, 0, len(c.Errors))
	sentences := make([]string, 0, len(c.Errors))
	for id, sentence := range c.Errors {
		ids = append(ids, id)
		sentences = append(sentences, sentence)
	}
	c.Structures = c.Structures.Render(r, sentences, c.Notes)
	for i, id := range ids {
		c.Errors[id] = sentences[i]
	}
}

func (c *DeadChanged) belowLimit() bool {
	c.Cut = c.Cut || len(c.IDs)+len(c.Errors) >= MaxDeadIDs
	return !c.Cut
}

// Check validates the filter.
func (f DeadFilter) Check() error {
	if f.IDs != nil && f.hasCriteria() {
		return Problemf(ErrInvalid, "ids cannot be combined with spool, collector, cluster, stage, code or name")
	}
	if _, err := path.Match(f.Name, ""); err != nil {
		return Problemf(ErrInvalid, "name %.100q: %v", f.Name, err)
	}
	return nil
}

func (f DeadFilter) hasCriteria() bool {
	selectsQueue := f.Spool != "" || f.Collector != "" || f.Cluster != ""
	return selectsQueue || f.Stage != "" || f.Code != "" || f.Name != ""
}

// Matcher returns a function that reports whether f selects a dead letter. Lists, counts and
// changes all use it, so they select the same files.
func (f DeadFilter) Matcher() func(DeadFile) bool {
	if f.IDs != nil {
		ids := make(map[string]bool, len(f.IDs))
		for _, id := range f.IDs {
			ids[id] = true
		}
		return func(d DeadFile) bool { return ids[d.ID] }
	}
	is := func(want, have string) bool { return want == "" || want == have }
	return func(d DeadFile) bool {
		matched, _ := path.Match(f.Name, d.Name) // Check has validated the pattern
		hasName := f.Name == "" || matched
		isInQueue := is(f.Spool, d.Spool) && is(f.Collector, d.Collector) && is(f.Cluster, d.Cluster)
		isOldEnough := f.Before.IsZero() || d.At.Before(f.Before)
		hasFailure := is(f.Code, d.Code) && is(f.Stage, d.Stage)
		return hasName && isInQueue && isOldEnough && hasFailure
	}
}

// MaxDeadPage limits the dead letters in one response to GET /v1/dead. It is large because clients
// without pagination see only the first page, and because a node may scan a whole directory for
// each page.
const MaxDeadPage = 10_000
