package access

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// inviteWorkers creates an invitation for the command work, and the pool if it is missing.
func (in Invitations) inviteWorkers(r *admin.Request, req httpapi.InvitationRequest) (out httpapi.SiteInvitation, err error) {
	tokenReq, err := workTokenRequest(req)
	if err != nil {
		return out, err
	}
	members, err := in.Network.Members()
	if err != nil {
		return out, err
	}
	table, _ := in.Network.Table()
	if err := checkPoolInvitation(tokenReq, table, members.Members); err != nil {
		return out, err
	}
	out.Servers, err = in.servers(req, members.Members)
	if err != nil {
		return out, err
	}
	tokenReq.Servers = out.Servers
	if err := in.Tokens.CheckRequest(tokenReq); err != nil {
		return out, err
	}
	out.Warnings = in.warnings(req, out.Servers)
	for _, name := range req.Send {
		results := table.Clusters[fsm.ClusterName(name)]
		if risk := httpapi.ResultsModeRisk(name, results.Mode, len(results.Collectors)); risk != "" {
			set := message.RunOnMember("clusters set", message.Cluster(name)).With("--mode", message.Word("one"))
			out.Warnings = append(out.Warnings, out.Structures.Add(message.Format("%s; if one inbox is enough, run %s", risk, set)))
			out.Structures = out.Structures.Render(r.Renderer(), out.Warnings)
		}
	}
	if req.DryRun {
		return out, nil
	}

	token, err := in.Tokens.NewToken(r.Context(), tokenReq)
	if err != nil {
		return out, err
	}
	if _, exists := table.Clusters[fsm.ClusterName(req.Work)]; !exists {
		if err := in.Network.PutCluster(r.Context(), req.Work, httpapi.ClusterSpec{Mode: fsm.ModeOne}); err != nil {
			return out, fmt.Errorf("create the pool %s: %w", req.Work, err)
		}
	}
	raw, _ := json.Marshal(siteInvitation{ // strings always encode
		Name:           req.Name,
		Servers:        out.Servers,
		Send:           req.Send,
		Collect:        []string{req.Work},
		Token:          token.Text,
		NetworkID:      in.Network.ID(),
		Options:        tokenReq.Options,
		Subdirectories: true,
	})
	out.Invitation = keyring.InvitationText(keyring.InvitationVersionWork, raw)
	out.TokenID = token.ID
	out.Expires = token.Expires
	return out, nil
}

// workTokenRequest checks the fields and names of a request with Work, and returns the request for its token.
func workTokenRequest(req httpapi.InvitationRequest) (none httpapi.TokenRequest, _ error) {
	if req.Replace || len(req.Collect)+len(req.Options)+len(req.SendOptions) > 0 {
		return none, httpapi.Problemf(httpapi.ErrInvalid, "work cannot be combined with collect, replace, options or send_options")
	}
	if len(req.Send) > 1 || slices.Contains(req.Send, httpapi.EveryCluster) || req.Work == httpapi.EveryCluster {
		return none, httpapi.Problemf(httpapi.ErrInvalid, "workers take jobs from one cluster, and send results to at most one")
	}
	req.Collect = []string{req.Work}
	scopes, err := invitedScopes(req)
	return httpapi.TokenRequest{
		Scopes:         append(scopes, fsm.ScopeWork),
		Valid:          cmp.Or(req.Valid, invitedLifetime),
		Site:           req.Name,
		Options:        map[string][]string{req.Work: {config.OptionWorker}},
		Subdirectories: true,
	}, err
}

// checkPoolInvitation rejects a pool in another mode than one, and the name of a member or a lasting site. The name of an
// earlier invitation for workers is allowed, because that is how an operator replaces it.
func checkPoolInvitation(req httpapi.TokenRequest, table fsm.Table, members []httpapi.Member) error {
	if err := config.CheckWorkerModes(req.Options, table); err != nil {
		return message.Errorf("%w: %w", httpapi.ErrConflict, err)
	}
	for _, g := range table.Grants {
		isValid := !table.IsRevoked(g.Token) && (g.Renews() || time.Now().UnixMilli() < g.ExpiresMS)
		if isValid && !g.IsForWorkers() && strings.EqualFold(g.Site, req.Site) {
			return httpapi.Problemf(httpapi.ErrConflict, "a site is already named %s; choose another name for the workers", g.Site)
		}
	}
	return checkNoMember(req.Site, members)
}

// checkWork validates a request for a token that workers share.
func checkWork(req httpapi.TokenRequest) error {
	if !slices.Contains(req.Scopes, fsm.ScopeWork) {
		if len(req.Servers) > 0 {
			return httpapi.Problemf(httpapi.ErrInvalid, "servers needs the scope work")
		}
		return nil
	}
	pools := directoriesIn(req.Scopes, keyring.ScopeCollect)
	outboxes := directoriesIn(req.Scopes, keyring.ScopeSend)
	hasOtherScopes := len(req.Scopes) != 1+len(pools)+len(outboxes)
	switch {
	case req.Site == "" || len(req.Site) > fsm.MaxWorkInvitationBytes:
		return httpapi.Problemf(httpapi.ErrInvalid, "an invitation for workers needs a name of 1 to %d characters", fsm.MaxWorkInvitationBytes)
	case len(pools) != 1 || len(outboxes) > 1 || hasOtherScopes:
		return httpapi.Problemf(httpapi.ErrInvalid, "workers take jobs from one cluster, and send results to at most one")
	case slices.Equal(pools, outboxes):
		return httpapi.Problemf(httpapi.ErrInvalid, "the results would be new jobs for %s; send them to another cluster", pools[0])
	case !slices.Contains(req.Options[pools[0]], config.OptionWorker):
		return httpapi.Problemf(httpapi.ErrInvalid, "the inbox for %s needs the option %s", pools[0], config.OptionWorker)
	case len(req.Servers) > httpapi.MaxSiteAddresses:
		return httpapi.Problemf(httpapi.ErrInvalid, "an invitation for workers names at most %d servers", httpapi.MaxSiteAddresses)
	case req.Renew:
		return httpapi.Problemf(httpapi.ErrInvalid, "an invitation for workers cannot renew itself, because a new worker starts from its text")
	}
	return nil
}

// PrepareNodeID returns the id that a site will have with a data directory. It stores a key pair there if there is none.
func PrepareNodeID(dataDir string) (string, error) {
	path := filepath.Join(dataDir, datadir.ClientFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		key := keyring.NewClientKey()
		raw, _ := json.Marshal(clientFile{Key: key.Secret()}) // bytes always encode
		return key.ID(), datadir.WriteSecret(path, string(raw))
	}
	if err != nil {
		return "", err
	}
	var saved clientFile
	if err := json.Unmarshal(raw, &saved); err != nil {
		return "", err
	}
	key, err := keyring.ParseClientKey(saved.Key)
	if err != nil {
		return "", err
	}
	return key.ID(), nil
}
