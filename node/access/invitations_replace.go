package access

import (
	"encoding/json"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// inviteReplacement invites the next device of a site, with the site's current rights.
func (in Invitations) inviteReplacement(r *admin.Request, req httpapi.InvitationRequest) (out httpapi.SiteInvitation, err error) {
	if fsm.CheckIdent(req.Name) != nil || len(req.Send)+len(req.Collect)+len(req.Options)+len(req.SendOptions) > 0 {
		return out, httpapi.Problemf(httpapi.ErrInvalid, "replace needs the name of one site, and keeps its rights; omit send, collect and options")
	}
	members, err := in.Network.Members()
	if err != nil {
		return out, err
	}
	out.Servers, err = in.servers(req, members.Members) // before the old device is locked out
	if err != nil {
		return out, err
	}
	done, err := in.ReplaceSite(r, req.Name, httpapi.SiteReplacement{Valid: req.Valid, DryRun: req.DryRun})
	if err != nil {
		return out, err
	}
	out.Warnings = in.warnings(req, out.Servers)
	out.Replaces = &done.Old
	if req.DryRun {
		return out, nil
	}
	inv := siteInvitation{
		Name:           done.Old.Name,
		Servers:        out.Servers,
		Token:          done.Token.Text,
		NetworkID:      in.Network.ID(),
		Send:           directoriesIn(done.Request.Scopes, keyring.ScopeSend),
		Collect:        directoriesIn(done.Request.Scopes, keyring.ScopeCollect),
		Options:        done.Request.Options,
		Subdirectories: done.Request.Subdirectories,
	}
	raw, _ := json.Marshal(inv) // strings always encode
	out.Invitation = keyring.InvitationText(config.InvitationVersion(done.Request.Scopes, inv.Options), raw)
	out.TokenID = done.Token.ID
	if !done.Token.Renews {
		out.Expires = done.Token.Expires
	}
	return out, nil
}

// directoriesIn is like directoriesFor for the clusters of the scopes that have a prefix.
func directoriesIn(scopes []string, prefix string) (clusters []string) {
	for _, scope := range scopes {
		if cluster, found := strings.CutPrefix(scope, prefix); found {
			clusters = append(clusters, cluster)
		}
	}
	return directoriesFor(clusters)
}
