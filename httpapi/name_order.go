package httpapi

import "github.com/bucket-relay/bucket-relay/spool"

// CompareNames compares names in natural order, so that n2 sorts before n10.
func CompareNames(a, b string) int { return spool.CompareNames(a, b) }
