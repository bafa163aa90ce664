package fleet

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

func (a Admin) serveRevokeSites(w http.ResponseWriter, r *admin.Request, req httpapi.SiteRevocation) error {
	holders, selected, err := a.selectHolders(r.Context(), req.Sites)
	if err != nil {
		return err
	}
	out := httpapi.RevokedSites{DryRun: req.DryRun}
	for _, holder := range selected {
		out.Sites = append(out.Sites, holders.Describe(holder))
	}
	if !req.DryRun {
		if err := a.revokeSites(r, out.Sites); err != nil {
			return err
		}
	}
	return admin.WriteJSON(w, out)
}

func parseReplacement(r *admin.Request) (httpapi.SiteReplacement, error) {
	req, err := admin.Body[httpapi.SiteReplacement](r)
	if err != nil {
		return req, err
	}
	return req, r.CheckIdents("site") // excludes patterns
}

func (a Admin) serveReplaceSite(w http.ResponseWriter, r *admin.Request, req httpapi.SiteReplacement) error {
	out, err := a.ReplaceSite(r, r.PathValue("site"), req)
	if err != nil {
		return err
	}
	return admin.WriteJSON(w, out)
}

// ReplaceSite creates the token of a site's next device, and revokes the site's other tokens. site must not be a pattern.
func (a Admin) ReplaceSite(r *admin.Request, site string, req httpapi.SiteReplacement) (out httpapi.ReplacedSite, err error) {
	holders, selected, err := a.selectHolders(r.Context(), []string{site})
	if err != nil {
		return out, err
	}
	out = httpapi.ReplacedSite{Old: holders.Describe(selected[0]), DryRun: req.DryRun}
	out.Request, err = holders.Successor(selected[0], req, time.Now())
	if err != nil {
		return out, err
	}
	if err := a.Tokens.CheckRequest(out.Request); err != nil {
		return out, err
	}
	if req.DryRun {
		return out, nil
	}
	// The new token comes first, so that a failure never locks a site out without an invitation. If the
	// revocation fails, no client has seen the new token, and a repeated request revokes it too.
	token, err := a.Tokens.NewToken(r.Context(), out.Request)
	if err != nil {
		return out, err
	}
	r.ChangeLog().Info("token created by request", "token", token.ID, "scopes", token.Scopes, "expires", token.Expires, "by", token.By)
	if err := a.revokeSites(r, []httpapi.RevokedSite{out.Old}); err != nil {
		return out, err
	}
	out.Token = &token
	return out, nil
}

// selectHolders finds sites in a state that has every acknowledged change, so that no token is missed.
func (a Admin) selectHolders(ctx context.Context, patterns []string) (Holders, []Holder, error) {
	tokens, err := a.Records.Tokens(ctx)
	if err != nil {
		return Holders{}, nil, err
	}
	if err := a.Member.Confirm(ctx); err != nil {
		return Holders{}, nil, err
	}
	holders := a.Sites.Holders(tokens.Tokens)
	selected, err := holders.Select(patterns)
	return holders, selected, err
}

// revokeSites revokes the tokens of sites. When it returns nil, this member rejects them.
func (a Admin) revokeSites(r *admin.Request, sites []httpapi.RevokedSite) error {
	for i, s := range sites {
		for _, id := range s.Tokens {
			if err := a.Records.RevokeListed(r.Context(), id); err != nil {
				p := *httpapi.ProblemOf(err)
				p.Detail += fmt.Sprintf("; %d of %d sites are revoked, and %s may still connect; repeat the command", i, len(sites), s.Name)
				return &p
			}
		}
		if len(s.Tokens) > 0 {
			r.ChangeLog().Info("site revoked by request", "site", s.Name, "tokens", s.Tokens)
		}
	}
	if slices.ContainsFunc(sites, func(s httpapi.RevokedSite) bool { return len(s.Tokens) > 0 }) {
		_ = a.Member.Confirm(r.Context()) // the revocations are committed, and reach this member in any case
	}
	return nil
}
