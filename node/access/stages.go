package access

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// A stage is a worker of the command work on a member's own machine. Its invitation is an ordinary one for workers, with
// three differences: the member names it, it does not expire, and a repeated request gets the same token. A restarted stage
// thus resumes its directory, and the table does not grow.

func (in Invitations) serveStage(w http.ResponseWriter, r *admin.Request) error {
	stage, err := admin.Body[httpapi.StageRequest](r)
	if err != nil {
		return err
	}
	req, err := in.stageInvitation(r.Context(), stage)
	if err != nil {
		return err
	}
	made, err := in.inviteWorkers(r, req, in.Tokens.stageToken)
	if err != nil {
		return err
	}
	made.Expires = time.Time{}
	if !stage.DryRun {
		in.Network.CatchUp(r)
		r.ChangeLog().Info("stage admitted", "from", stage.From, "to", stage.To, "token", made.TokenID, "by", peerOf(r.Context()).caller)
	}
	return admin.WriteJSON(w, made)
}

// stageInvitation checks a stage, and returns the request for its invitation.
func (in Invitations) stageInvitation(ctx context.Context, stage httpapi.StageRequest) (req httpapi.InvitationRequest, _ error) {
	if _, err := in.Tokens.Ring(); err != nil {
		return req, err
	}
	records, err := in.Tokens.records()
	if err != nil {
		return req, err
	}
	req = httpapi.InvitationRequest{Name: httpapi.StageName(stage.From, in.Name), Work: stage.From, DryRun: stage.DryRun}
	if stage.To != "" {
		req.Send = []string{stage.To}
	}
	for _, name := range append([]string{stage.From}, req.Send...) {
		if err := fsm.CheckIdent(name); err != nil {
			return req, httpapi.Problemf(httpapi.ErrInvalid, "cluster %v", err)
		}
	}
	if len(req.Name) > fsm.MaxWorkInvitationBytes {
		return req, httpapi.Problemf(httpapi.ErrInvalid, "the names of the pool and of this member may have %d characters together",
			fsm.MaxWorkInvitationBytes-1)
	}
	table, _ := records.confirmedTable(ctx) // without a leader, a stage that was admitted before can still start
	if loop := findChain(table, stage.To, stage.From); loop != nil {
		return req, httpapi.Problemf(httpapi.ErrConflict, "the chain would lead back into itself: %s; first give one of those stages another --to",
			strings.Join(slices.Insert(loop, 0, stage.From), " -> "))
	}
	members := records.member.Members().Members
	req.Servers = httpapi.ChooseWorkerServers(members)
	for _, m := range members {
		if m.Name == in.Name && m.State == "alive" && !slices.ContainsFunc(req.Servers, m.HasURL) {
			req.Servers = append(req.Servers, m.SiteURLs()[0])
		}
	}
	return req, nil
}

// findChain returns the clusters that results pass from first to last, according to the invitations for workers. It returns
// nil if none of them leads there.
func findChain(table fsm.Table, first, last string) []string {
	next := map[string][]string{}
	for _, pool := range httpapi.InvitedPools(table) {
		for _, inv := range pool.Invitations {
			if inv.Results != "" && time.Now().Before(inv.Expires) {
				next[pool.Name] = append(next[pool.Name], inv.Results)
			}
		}
	}
	isReached := map[string]bool{first: true}
	for chains := [][]string{{first}}; len(chains) > 0; chains = chains[1:] {
		end := chains[0][len(chains[0])-1]
		if end == last {
			return chains[0]
		}
		for _, cluster := range next[end] {
			if !isReached[cluster] {
				isReached[cluster] = true
				chains = append(chains, append(slices.Clip(chains[0]), cluster))
			}
		}
	}
	return nil
}

// stageToken is like [Tokens.NewToken] for a checked request of a stage. It keeps the id of an earlier token with the same rights
// and network key.
func (t Tokens) stageToken(ctx context.Context, req httpapi.TokenRequest) (out httpapi.Token, err error) {
	ring, err := t.ringFor(ctx)
	if err != nil {
		return out, err
	}
	records, err := t.records()
	if err != nil {
		return out, err
	}
	token := keyring.Token{Scopes: req.Scopes, Made: time.Now().UTC().Truncate(time.Second), Expires: httpapi.StageExpiry(), Holder: req.Site}
	key := records.signingKey(ctx, ring)
	table, _ := records.member.Table()
	for _, g := range table.Grants {
		isSameStage := g.Site == req.Site && slices.Equal(g.Scopes, req.Scopes) && g.ExpiresMS == token.Expires.UnixMilli()
		if !isSameStage || table.IsRevoked(g.Token) || ring.IssuerOf(g.Token) != key.String() {
			continue
		}
		token.ID = g.Token
		token.Options = g.Options
		token.Subdirectories = g.Subdirectories
		records.member.RecordInvitedServers(g.Token, req.Servers)
		return httpapi.Token{ID: g.Token, Text: ring.SignAgain(token, key)}, nil
	}
	return records.issue(ctx, ring, token, req)
}
