package message

import "strings"

// ShortName returns the name of a collector as an operator reads it. If a node has a cluster of its own,
// the name does not repeat itself: "shop-1 on shop-1" becomes "shop-1". The JSON fields for names have the full name.
func ShortName(name string) string {
	cluster, rest, _ := strings.Cut(name, " on ")
	if node, _, _ := strings.Cut(rest, " ("); node == cluster {
		return rest
	}
	return name
}
