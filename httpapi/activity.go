package httpapi

import "time"

// Activity is the response to GET /v1/activity: the node's traffic in the last hour. The node keeps
// it in memory, so it starts empty after a restart.
type Activity struct {
	Time    time.Time        `json:"time"`    // when the response was made, by the node's clock
	StepS   int              `json:"step_s"`  // length of an interval in seconds
	Samples []ActivitySample `json:"samples"` // oldest first; the last interval may be incomplete
	Rates   []ActivityRate   `json:"rates"`   // only for routes that carried files in the last minute
	// Senders divides the rates of the inboxes by sender.
	Senders []SenderRate `json:"senders"`
	Speed   *Speed       `json:"speed,omitempty"`
}

// Speed is the average traffic of the last ten seconds, before compression.
type Speed struct {
	OutBytesPerS float64 `json:"out_bytes_per_s"`
	InBytesPerS  float64 `json:"in_bytes_per_s"`
}

// ActivitySample describes one interval. A file that goes to several collectors is sent several
// times.
type ActivitySample struct {
	Start     time.Time `json:"start"`                // a multiple of the step
	Seconds   float64   `json:"seconds"`              // the time that the counts cover
	Sent      uint64    `json:"sent,omitempty"`       // files that collectors acknowledged to the node's outboxes
	SentBytes uint64    `json:"sent_bytes,omitempty"` // total size of those files
	Received  uint64    `json:"received,omitempty"`   // files published in the node's inboxes
	Queued    int       `json:"queued,omitempty"`     // files in the node's outboxes at the end of the interval
	// SitesQueued counts the files that were queued at client nodes at the end of the interval,
	// according to their reports to this node.
	SitesQueued int `json:"sites_queued,omitempty"`
	// OutBytes is the content that left the outboxes, before compression. It includes parts of files.
	OutBytes uint64 `json:"out_bytes,omitempty"`
	// InBytes is the content that the inboxes stored. It includes parts of files.
	InBytes uint64 `json:"in_bytes,omitempty"`
}

// ActivityRate is the average rate of the last minute, from an outbox to one collector or into an
// inbox.
type ActivityRate struct {
	Kind      Kind    `json:"kind"`  // outbox or inbox
	Spool     string  `json:"spool"` // name of the outbox or inbox
	Cluster   string  `json:"cluster"`
	Collector string  `json:"collector"`
	FilesPerS float64 `json:"files_per_s"`
	BytesPerS float64 `json:"bytes_per_s,omitempty"` // outbox only
}

// SenderRate is the average rate of the last minute from one sender into one inbox.
type SenderRate struct {
	Collector string  `json:"collector"`
	Node      string  `json:"node,omitempty"` // id of the sending node, if it is known
	Site      string  `json:"site,omitempty"` // the name that the sender's token was issued for
	FilesPerS float64 `json:"files_per_s"`
	BytesPerS float64 `json:"bytes_per_s,omitempty"`
}
