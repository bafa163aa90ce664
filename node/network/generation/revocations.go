package generation

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	// carriedBy is the creator in the record of a token whose own record is lost.
	carriedBy = "an older generation"
	// unknownLifetime is how long a revocation is kept if the expiry of its token is unknown.
	unknownLifetime = 10 * 365 * 24 * time.Hour
)

// carryRevocations revokes, in the network of c, every token that is revoked in own. It returns the names of the sites and
// tokens that were not revoked there before, also after an error.
func carryRevocations(ctx context.Context, c *httpapi.Client, own fsm.View) (added []string, err error) {
	if len(own.Table.Revoked) == 0 {
		return nil, nil
	}
	list, err := c.Tokens(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the tokens: %w", err)
	}
	recorded := make(map[string]httpapi.Token, len(list.Tokens))
	for _, t := range list.Tokens {
		recorded[t.ID] = t
	}
	for _, id := range own.Table.Revoked {
		there, hasRecord := recorded[id]
		record := recordOf(own, id)
		hasExpired := !hasRecord && record.Expires.Before(time.Now()) // a recorded token may have been renewed since
		if there.Revoked || hasExpired {
			continue
		}
		if !hasRecord {
			if err := c.PutToken(ctx, record); err != nil {
				return added, fmt.Errorf("revoke %s: %w", holderOf(own, id), err)
			}
		}
		if err := c.RevokeToken(ctx, id); err != nil {
			return added, fmt.Errorf("revoke %s: %w", holderOf(own, id), err)
		}
		added = append(added, holderOf(own, id))
	}
	return added, nil
}

// recordOf returns the record of a token. A member outside raft has none, and makes one up.
func recordOf(v fsm.View, id string) httpapi.Token {
	if i := slices.IndexFunc(v.Tokens, func(t fsm.Token) bool { return t.ID == id }); i >= 0 {
		t := v.Tokens[i]
		return httpapi.Token{ID: id, Scopes: t.Scopes, Made: time.UnixMilli(t.MadeMS), Expires: time.UnixMilli(t.ExpiresMS), By: t.By}
	}
	now := time.Now()
	return httpapi.Token{ID: id, Scopes: []string{httpapi.ScopeUnknown}, Made: now, Expires: now.Add(unknownLifetime), By: carriedBy}
}

// holderOf names a token, and its site if it has one. Several tokens may have had one site.
func holderOf(v fsm.View, id string) string {
	if grant, found := v.Table.Grant(id); found && grant.Site != "" {
		return fmt.Sprintf("token %s of site %s", id, grant.Site)
	}
	return "token " + id
}

// revokedNames names the revoked tokens. The result is never nil.
func revokedNames(v fsm.View) []string {
	names := []string{}
	for _, id := range v.Table.Revoked {
		names = append(names, holderOf(v, id))
	}
	return names
}
