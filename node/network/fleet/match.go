package fleet

import (
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// selector has the words that select a site.
type selector struct {
	name       string
	aliases    []string // the node ids and listed names of its devices
	isNameOnly bool     // no pattern selects the site
}

// matchSites returns the indexes of the sites that an argument selects, and whether the argument is a name or
// an alias instead of a pattern. Case is ignored. It returns ErrNotFound if nothing matches.
func matchSites(sites []selector, arg string) (found []int, byName bool, err error) {
	isArg := func(word string) bool { return strings.EqualFold(word, arg) }
	i := slices.IndexFunc(sites, func(s selector) bool { return isArg(s.name) })
	if i < 0 {
		i = slices.IndexFunc(sites, func(s selector) bool { return slices.ContainsFunc(s.aliases, isArg) })
	}
	if i >= 0 {
		return []int{i}, true, nil
	}
	pattern := strings.ToLower(arg)
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, false, httpapi.Problemf(httpapi.ErrInvalid, "%.120q is not a valid pattern: want a name, or a pattern such as shop-*", arg)
	}
	for i, s := range sites {
		if matches, _ := path.Match(pattern, strings.ToLower(s.name)); matches && !s.isNameOnly {
			found = append(found, i)
		}
	}
	if len(found) == 0 {
		return nil, false, message.Errorf("%w: the network has no site %.120q; %s lists the sites, and a new site needs an invitation", httpapi.ErrNotFound, arg, message.RunOnMember("sites"))
	}
	return found, false, nil
}
