package network

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/fleet"
)

// Issuer creates tokens.
type Issuer interface {
	NewToken(ctx context.Context, req httpapi.TokenRequest) (httpapi.Token, error)
	// CheckRequest returns the error that NewToken would return for a malformed request.
	CheckRequest(req httpapi.TokenRequest) error
}

// IssueWith sets the source of the tokens for replaced sites. Call it before the handlers serve requests.
func (n *Network) IssueWith(issuer Issuer) { n.issuer = issuer }

func (n *Network) serveRevokeSites(w http.ResponseWriter, r *admin.Request) error {
	var req httpapi.SiteRevocation
	if err := r.Decode(&req); err != nil {
		return err
	}
	holders, selected, err := n.selectHolders(r.Context(), req.Sites)
	if err != nil {
		return err
	}
	out := httpapi.RevokedSites{DryRun: req.DryRun}
	for _, holder := range selected {
		out.Sites = append(out.Sites, holders.Describe(holder))
	}
	if !req.DryRun {
		if err := n.revokeSites(r, out.Sites); err != nil {
			return err
		}
	}
	return admin.WriteJSON(w, out)
}

func (n *Network) serveReplaceSite(w http.ResponseWriter, r *admin.Request) error {
	var req httpapi.SiteReplacement
	if err := r.Decode(&req); err != nil {
		return err
	}
	if err := checkIdents(r, "site"); err != nil { // excludes patterns
		return err
	}
	holders, selected, err := n.selectHolders(r.Context(), []string{r.PathValue("site")})
	if err != nil {
		return err
	}
	out := httpapi.ReplacedSite{Old: holders.Describe(selected[0]), DryRun: req.DryRun}
	if out.Request, err = holders.Successor(selected[0], req, time.Now()); err != nil {
		return err
	}
	if err := n.issuer.CheckRequest(out.Request); err != nil {
		return err
	}
	if req.DryRun {
		return admin.WriteJSON(w, out)
	}
	// The new token comes first, so that a failure never locks a site out without an invitation. If the
	// revocation fails, no client has seen the new token, and a repeated request revokes it too.
	token, err := n.issuer.NewToken(r.Context(), out.Request)
	if err != nil {
		return err
	}
	r.ChangeLog().Info("token created by request", "token", token.ID, "scopes", token.Scopes, "expires", token.Expires, "by", token.By)
	if err := n.revokeSites(r, []httpapi.RevokedSite{out.Old}); err != nil {
		return err
	}
	out.Token = &token
	return admin.WriteJSON(w, out)
}

// selectHolders finds sites in a state that has every acknowledged change, so that no token is missed.
func (n *Network) selectHolders(ctx context.Context, patterns []string) (fleet.Holders, []fleet.Holder, error) {
	t, err := n.tracker()
	if err != nil {
		return fleet.Holders{}, nil, err
	}
	tokens, err := n.Tokens(ctx)
	if err == nil {
		err = n.Confirm(ctx)
	}
	if err != nil {
		return fleet.Holders{}, nil, err
	}
	holders := t.Holders(tokens.Tokens)
	selected, err := holders.Select(patterns)
	return holders, selected, err
}

// revokeSites revokes the tokens of sites. When it returns nil, this member rejects them.
func (n *Network) revokeSites(r *admin.Request, sites []httpapi.RevokedSite) error {
	for i, s := range sites {
		for _, id := range s.Tokens {
			err := n.writeToken(r.Context(), fsm.TokenRevoke{ID: id}, func(ctx context.Context, c *httpapi.Client) error { return c.RevokeToken(ctx, id) })
			if err != nil {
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
		_ = n.Confirm(r.Context()) // the revocations are committed, and reach this member in any case
	}
	return nil
}
