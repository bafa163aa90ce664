package view

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// InDisplayOrder returns the named inboxes last, sorted by name. The other spools keep their order.
func InDisplayOrder(spools []httpapi.Spool) []httpapi.Spool {
	return slices.SortedStableFunc(slices.Values(spools), func(a, b httpapi.Spool) int {
		return httpapi.CompareNames(a.CollectorName, b.CollectorName)
	})
}

// Oldest formats the age in seconds of the oldest of some files, or returns "-" if there is none.
func Oldest(files int, s float64) string {
	if files == 0 || s <= 0 {
		return "-"
	}
	return console.Age(console.Seconds(s))
}
