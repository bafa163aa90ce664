package spool

import "time"

// Retained counts the files that an outbox has delivered to collectors with `acknowledge: processed`, and
// keeps until they are processed. They are not queued and are never late.
type Retained struct {
	Files   int     `json:"files"`
	Bytes   int64   `json:"bytes,omitempty"`  // their total size; a site does not report it
	OldestS float64 `json:"oldest_s"`         // age of the oldest file in seconds
	Failed  int     `json:"failed,omitempty"` // how many of the files are dead letters at a collector
	// FailedName is the name of one failed file, FailedReason says why it failed, and Remedy says what an
	// operator can do. They are set only for a queue or target.
	FailedName   string `json:"failed_name,omitempty"`
	FailedReason string `json:"failed_reason,omitempty"`
	Remedy       string `json:"remedy,omitempty"`
	// AtStandIns is how many of the files are at other collectors after a fail-over or a move, and StandIns names those
	// collectors in a phrase. They are set only for a queue or target.
	AtStandIns int    `json:"at_stand_ins,omitempty"`
	StandIns   string `json:"stand_ins,omitempty"`
	// AtWorkers reports that those collectors include a worker. Files move between workers without any failure.
	AtWorkers bool `json:"at_workers,omitempty"`
}

// Plus returns the total of two counts. It keeps the first description of a failed file.
func (r Retained) Plus(other Retained) Retained {
	example := other
	if r.Failed > 0 {
		example = r
	}
	return Retained{
		Files:        r.Files + other.Files,
		Bytes:        r.Bytes + other.Bytes,
		OldestS:      max(r.OldestS, other.OldestS),
		Failed:       r.Failed + other.Failed,
		FailedName:   example.FailedName,
		FailedReason: example.FailedReason,
		Remedy:       example.Remedy,
	}
}

// Unfinished returns how many of the files wait at their inboxes or are running.
func (r Retained) Unfinished() int { return r.Files - r.Failed }

// Explained returns the counts with the texts whose wording depends on the reader.
func (r Retained) Explained(remedy, standIns string) Retained {
	r.Remedy = remedy
	r.StandIns = standIns
	return r
}

// After returns the counts as they are when the given time has passed.
func (r Retained) After(elapsed time.Duration) Retained {
	if r.Files > 0 {
		r.OldestS += max(0, elapsed.Seconds())
	}
	return r
}

// Outcomes counts how the delivered jobs of one cluster have ended since their outbox was opened. A job that fails and
// then succeeds counts for both.
type Outcomes struct {
	Processed, Failed, Discarded uint64
	Times                        DeliveryTimes // from the claim of each processed file until its sender has learned the outcome
}
