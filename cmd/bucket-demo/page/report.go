package page

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Report holds a machine's load averages over 1, 5 and 15 minutes. Host and Seq identify the
// report, so a sensor must never reuse a number, even after a restart.
type Report struct {
	Host string     `json:"host"`
	Seq  uint64     `json:"seq"`
	Time time.Time  `json:"time"`
	Load [3]float64 `json:"load"`
	// Count numbers a sensor's reports from 1 since its start, so that the page can count missing reports. It is optional.
	Count uint64 `json:"count,omitempty"`
}

// maxLoad is above any real load. The chart cannot show extreme values.
const maxLoad = 1e6

// Validate returns an error if the report has no time, or if a load is negative or above one
// million. Host is optional.
func (r Report) Validate() error {
	if r.Time.IsZero() {
		return errors.New("time is missing")
	}
	for _, load := range r.Load {
		if !(load >= 0 && load <= maxLoad) {
			return fmt.Errorf("load %g: want 0 to %g", load, float64(maxLoad))
		}
	}
	return nil
}

// order compares reports by time, then by host and sequence number.
func order(x, y Report) int {
	return cmp.Or(x.Time.Compare(y.Time), cmp.Compare(x.Host, y.Host), cmp.Compare(x.Seq, y.Seq))
}
