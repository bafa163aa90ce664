package main

import (
	"go/types"
	"path"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// A promise defines the stable API of a package, which consists of:
//
//   - the roots, with all their methods
//   - the types that the roots reach through parameters, results and exported fields, with those fields
//   - the methods of a reached type that has a name in the package, unless their signature needs another of
//     the package's types, which was not reached
type promise struct {
	dir       string
	roots     []string            // patterns of types, functions and variables
	constants []string            // patterns of the constants that are roots too
	only      map[string][]string // for some of the package's types, the only stable fields and methods
	// removed lists the stable names that the next release removes on purpose, such as Name or (*Type).Method. Each
	// needs an upgrade step in the changelog. Empty the list after that release.
	removed []string
	changed []string // likewise, for the names that get another type
}

var all = []string{"*"}

// promises must agree with the section Stability in the comment of each package.
var promises = []promise{
	{dir: "spool/bucket", roots: all, constants: all},
	{
		dir:   "node",
		roots: []string{"Load", "Open", "Node", "Problems"},
		only: map[string][]string{
			"Node":   {"Addr", "Close", "Failed", "Gone", "Spools", "Status"},
			"Config": {"File", "Name", "DataDir", "HTTP", "Warnings"},
		},
	},
	{
		dir: "httpapi",
		roots: []string{
			"Client", "NewClient", "NewTokenClient", "NewClientWith", "NewPeerClient", "WithResponseTime", "WithResponseTimeout",
			"Problem", "Err*", "DeliveryTimesOf",
		},
		constants: []string{
			"DefaultPort", "AllSites", "AnyOutcome", "CodeNoProblem",
			"Expect*", "Kind*", "Managed*", "Outcome*", "Pause*", "Rights*", "Role*", "Source*", "Status*", "Step*", "Target*",
		},
		removed: []string{
			"(*Client).OriginalClusters", "ClusterSpec.Portable", "OriginalAddress", "OriginalClusters", "OriginalRegistration",
			"RightsUpgrade", "SiteRetained",
		},
		changed: []string{"SiteReport.Retained", "SiteSpool.Retained", "SiteState.Retained", "StoredReport.Retained", "Wait.Processed"},
	},
}

// accepted lists the endings of apidiff's messages that are not violations.
var accepted = []string{
	// A struct may gain fields of any type, because the JSON documents grow.
	": old is comparable, new is not",
}

func (p promise) isRoot(obj types.Object) bool {
	patterns := p.roots
	if _, ok := obj.(*types.Const); ok {
		patterns = p.constants
	}
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, obj.Name())
		return ok
	})
}

// violations returns the incompatible changes to the stable API between two versions of the package.
func (p promise) violations(released, current *types.Package) (found []string) {
	everything := promise{dir: p.dir, roots: all, constants: all}
	for _, c := range apidiff.Changes(extract(released, p), extract(current, everything)).Changes {
		if !c.Compatible && !p.accepts(c.Message) {
			found = append(found, c.Message)
		}
	}
	return found
}

// accepts reports whether a message of apidiff describes an intended change.
func (p promise) accepts(change string) bool {
	if name, isRemoval := strings.CutSuffix(change, ": removed"); isRemoval {
		return slices.Contains(p.removed, name)
	}
	if name, _, isChange := strings.Cut(change, ": changed from "); isChange {
		return slices.Contains(p.changed, name)
	}
	return slices.ContainsFunc(accepted, func(end string) bool { return strings.HasSuffix(change, end) })
}
