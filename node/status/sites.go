package status

import (
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// SiteCauses returns the causes of a stuck and of a silent site. A site that is both stuck and silent
// has only the first. The ids of notifications are derived from these strings.
func SiteCauses(site httpapi.Site) (stuck, silent string) {
	return "site " + site.NodeID, "silent site " + site.NodeID
}

// siteIssues returns the condition of each site that is not ok, the tokens that need an operator, and the sites that
// depend on one member. They are in a member's list, but not in its own status.
func siteIssues(sites []httpapi.Site) (issues []health.Issue) {
	for _, site := range sites {
		subject := health.Subject{Kind: health.KindSite, Name: site.Name}
		if c := site.Condition(); !c.OK() {
			// The site reports no severity with a waiting condition. Its own list has it.
			issue := health.Issue{Subject: subject, Condition: c, Cause: siteCause(site), Files: site.Backlog, IsMinor: true}
			if site.Oldest != nil {
				issue = issue.Affecting(site.Backlog, *site.Oldest)
			}
			issues = append(issues, withUnfinished(issue, site))
		}
		if site.NeedsNewToken(time.Now()) && !site.IsLockedOut() && site.WorkerOf == "" { // see invitationIssues
			issues = append(issues, health.Issue{Subject: subject, Condition: expiryCondition(site), Cause: "token of site " + site.NodeID})
		}
	}
	return append(issues, dependentIssues(sites)...)
}

// withUnfinished adds the files of a site's urgent or failing workers to its issue, and rates a worker as the site does.
func withUnfinished(issue health.Issue, site httpapi.Site) health.Issue {
	for _, s := range site.Spools {
		if w := s.Work; w != nil && (w.Urgent || w.State == httpapi.WorkFailing) {
			issue.Files += w.Files
			issue.Oldest = max(issue.Oldest, time.Duration(w.OldestS)*time.Second)
		}
	}
	issue.IsMinor = site.Silent || !receiving.WarnsOfWorker(issue.Code, issue.Since, issue.Oldest)
	return issue
}

func siteCause(site httpapi.Site) string {
	stuck, silent := SiteCauses(site)
	switch {
	case site.Status == httpapi.StatusStuck:
		return stuck
	case site.Silent:
		return silent
	}
	return "waiting site " + site.NodeID
}

func expiryCondition(site httpapi.Site) spool.Condition {
	remedy := message.Of("give the site a new token before the current one expires")
	if site.Verified {
		remedy = message.Format("run %s", message.RunOnMember("sites set", message.Site(site.Name)).With("--renew"))
	}
	return spool.Waiting(spool.CodeTokenExpiry,
		"its token expires at "+site.TokenExpires.UTC().Format(time.RFC3339)+" and does not renew itself", remedy)
}

// dependentIssues returns one issue for the sites that depend on the same member for the same reason.
func dependentIssues(sites []httpapi.Site) (issues []health.Issue) {
	const maxNamed = 10
	for _, group := range httpapi.GroupDependentSites(sites) {
		names := strings.Join(group.Sites[:min(len(group.Sites), maxNamed)], ", ")
		if more := len(group.Sites) - maxNamed; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		c := spool.Waiting(spool.CodeDependent, names+": "+group.Note(), "")
		issues = append(issues, health.Subject{Kind: health.KindFleet, Name: "sites"}.Issue(group.Note(), c))
	}
	return issues
}
