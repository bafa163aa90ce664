package view

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Jobs describes the outcomes of an account, as in "16 of 53 done, 2 failed, 1.2/s, about 30s left".
func Jobs(j httpapi.Jobs) string {
	text := fmt.Sprintf("%d of %d done", j.Done, j.Files())
	if j.Failed > 0 {
		text += fmt.Sprintf(", %d failed", j.Failed)
	}
	if j.PerS > 0 {
		text += ", " + jobRate(j.PerS)
	}
	return text + pace(httpapi.Account{LeftS: j.LeftS})
}

// jobRate uses the shortest unit of time in which a job ends.
func jobRate(perS float64) string {
	switch {
	case perS >= 1:
		return fmt.Sprintf("%.1f/s", perS)
	case perS*60 >= 1:
		return fmt.Sprintf("%.1f/min", perS*60)
	}
	return fmt.Sprintf("%.1f/h", perS*3600)
}
