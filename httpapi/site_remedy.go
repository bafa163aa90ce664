package httpapi

import (
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// AwaitsDevice reports whether a site has a valid invitation besides the token with the given id.
func AwaitsDevice(table fsm.Table, site, token string) bool {
	now := time.Now().UnixMilli()
	return slices.ContainsFunc(table.Grants, func(g fsm.Grant) bool {
		if g.Token == token || !strings.EqualFold(g.Site, site) {
			return false
		}
		revoked := table.IsRevoked(g.Token)
		return !revoked && (g.Renews() || g.ExpiresMS > now)
	})
}

// LockedOutRemedy returns the next step for a site whose token is revoked or has expired. It does not ask for
// a second invitation, which would revoke the first.
func LockedOutRemedy(table fsm.Table, site, token string) message.Text {
	if AwaitsDevice(table, site, token) {
		return message.Format("pass the new invitation for %s to %s on its new device", message.Site(site), message.Run("join").With("--start").AsRoot().Mention())
	}
	return message.Format("to put the site back in service, run %s", ReplaceCommand(site))
}

// ReplaceCommand returns the command that invites the next device of a site.
func ReplaceCommand(site string) message.Command {
	return message.RunOnMember("invite", message.Site(site)).With("--replace")
}
