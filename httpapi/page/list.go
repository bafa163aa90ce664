package page

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/bucket-relay/bucket-relay/spool"
)

// pageRows is how many rows of a list are sent at a time.
const pageRows = 50

// The statuses that the page assigns in addition to those of package spool.
const (
	statusDown    spool.Status = "down"    // a node does not respond, or a cluster has no reachable collector
	statusWarning spool.Status = "warning" // a listed problem has that severity
	statusAdvice  spool.Status = "advice"  // likewise
	statusSilent  spool.Status = "silent"  // a site has stopped reporting
	statusLate    spool.Status = "late"    // an expected file of a site is overdue
	statusUnknown spool.Status = "unknown" // the node cannot be queried

	// These are no faults:
	statusVanished spool.Status = "vanished" // a worker of the command work is out of contact
	statusIdle     spool.Status = "idle"     // a cluster for such workers has neither a worker nor a job
)

// rank returns the sort order of a status, with the worst first.
func rank(status spool.Status) int {
	order := []spool.Status{
		statusDown, spool.StatusStuck, statusWarning, statusSilent, statusLate, spool.StatusWaiting, spool.StatusOK, statusAdvice,
	}
	if i := slices.Index(order, status); i >= 0 {
		return i
	}
	return len(order)
}

// worseFirst compares two statuses for sorting.
func worseFirst(a, b spool.Status) int { return cmp.Compare(rank(a), rank(b)) }

// isTroubled reports whether a status is worse than ok.
func isTroubled(status spool.Status) bool { return worseFirst(status, spool.StatusOK) < 0 }

// List is one page of a list.
type List[T any] struct {
	Rows  []T `json:"rows"`
	From  int `json:"from"`
	Size  int `json:"size"` // rows on a full page
	Total int `json:"total"`
}

// paginate returns the page of rows whose first row has the index from. If that index is past the
// end, it returns the last page.
func paginate[T any](rows []T, from int) List[T] { return paginateBy(pageRows, rows, from) }

func paginateBy[T any](size int, rows []T, from int) List[T] {
	from = min(from, max(0, len(rows)-1)/size*size)
	return List[T]{Rows: append([]T{}, rows[from:min(len(rows), from+size)]...), From: from, Size: size, Total: len(rows)}
}

// filter is the lower-case text that the operator has typed to select names. The empty filter
// selects everything.
type filter string

func newFilter(text string) filter { return filter(strings.ToLower(strings.TrimSpace(text))) }

// matches reports whether one of the names contains the filter, or matches it as a shell pattern.
// A filter in double quotes matches only that name.
func (f filter) matches(names ...string) bool {
	return f == "" || slices.ContainsFunc(names, func(name string) bool {
		name = strings.ToLower(name)
		if n := len(f); n > 2 && f[0] == '"' && f[n-1] == '"' {
			return name == string(f[1:n-1])
		}
		isMatch, _ := path.Match(string(f), name) // a malformed pattern is plain text
		return isMatch || strings.Contains(name, string(f))
	})
}

// matching returns the rows that a filter selects.
func matching[T interface{ matches(filter) bool }](rows []T, f filter) []T {
	if f == "" {
		return rows
	}
	return slices.DeleteFunc(slices.Clone(rows), func(row T) bool { return !row.matches(f) })
}

// familyOf returns the pattern that covers a name and its siblings, such as truck-* for truck-17
// and shop* for shop4. A name without a separator or digit is its own family.
func familyOf(name string) string {
	for i, r := range name {
		switch {
		case i == 0:
		case strings.ContainsRune("-_. ", r):
			return name[:i+1] + "*"
		case unicode.IsDigit(r):
			return name[:i] + "*"
		}
	}
	return name
}

// groupBy splits items by key. The groups are in the order of their first items.
func groupBy[T any, K comparable](items []T, key func(T) K) [][]T {
	var groups [][]T
	index := map[K]int{}
	for _, item := range items {
		k := key(item)
		if _, ok := index[k]; !ok {
			index[k] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], item)
	}
	return groups
}
