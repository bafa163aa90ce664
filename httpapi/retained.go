package httpapi

import (
	"math"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Retained counts the files that an outbox keeps until they are processed.
type Retained = spool.Retained

// Unprotected counts the files that an inbox with `acknowledge: processed` has published since it was
// opened, and that no sender retains. They do not survive the loss of the inbox.
type Unprotected struct {
	Files   int      `json:"files"`
	Senders []string `json:"senders,omitempty"` // the names of at most 5 of their senders, sorted
}

// boundedRetained returns the part of the counts that a [SiteReport] has. Version 0.12.0 reads only whole seconds.
func boundedRetained(r Retained) Retained {
	if r.Files <= 0 {
		return Retained{}
	}
	files := min(r.Files, maxSiteFiles)
	return Retained{Files: files, OldestS: math.Floor(min(max(r.OldestS, 0), maxSiteAgeS)), Failed: min(max(r.Failed, 0), files)}
}
