package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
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

// invitedLifetime is the lifetime of each token of an invited site, and of an invitation for workers.
const invitedLifetime = "8760h"

// Inviter is the network that a site is invited to.
type Inviter interface {
	ID() string
	Table() (fsm.Table, <-chan struct{})
	Sites() []httpapi.Site
	Members() (httpapi.Members, error)
	PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error
	CatchUp(r *admin.Request)
}

// Invitations creates invitations for new sites and for workers, for callers that cannot run `bucket-relay invite`.
type Invitations struct {
	Name    string // of this member
	Tokens  Tokens
	Network Inviter
	// ReplaceSite creates the token of a site's next device, and revokes the site's other tokens.
	ReplaceSite func(r *admin.Request, site string, req httpapi.SiteReplacement) (httpapi.ReplacedSite, error)
}

// siteInvitation has the fields of an invitation that a site with default directories needs.
type siteInvitation struct {
	Name      string              `json:"name"`
	Servers   []string            `json:"servers"`
	Send      []string            `json:"send,omitempty"`
	Collect   []string            `json:"collect,omitempty"`
	Token     string              `json:"token"`
	NetworkID string              `json:"network_id"`
	Options   map[string][]string `json:"options,omitempty"`

	Subdirectories bool `json:"subdirectories,omitempty"`
}

// Handlers returns the handlers of the admin API for invitations.
func (in Invitations) Handlers() admin.Handlers {
	return admin.Handlers{"POST /v1/stages": in.serveStage, "POST /v1/invitations": func(w http.ResponseWriter, r *admin.Request) error {
		var req httpapi.InvitationRequest
		if err := r.Decode(&req); err != nil {
			return err
		}
		made, err := in.invite(r, req)
		if err != nil {
			return err
		}
		if !req.DryRun {
			in.Network.CatchUp(r)
			r.ChangeLog().Info("site invited", "site", req.Name, "token", made.TokenID,
				"send", req.Send, "collect", req.Collect, "work", req.Work, "by", peerOf(r.Context()).caller)
		}
		return admin.WriteJSON(w, made)
	}}
}

func (in Invitations) invite(r *admin.Request, req httpapi.InvitationRequest) (out httpapi.SiteInvitation, err error) {
	if _, err := in.Tokens.Ring(); err != nil {
		return out, err
	}
	if req.Work != "" {
		return in.inviteWorkers(r, req, in.Tokens.NewToken)
	}
	if req.Replace {
		return in.inviteReplacement(r, req)
	}
	scopes, err := invitedScopes(req)
	if err != nil {
		return out, err
	}
	table, _ := in.Network.Table()
	if err := config.CheckWorkerModes(req.Options, table); err != nil {
		return out, message.Errorf("%w: %w", httpapi.ErrConflict, err)
	}
	members, err := in.Network.Members()
	if err != nil {
		return out, err
	}
	if err := in.checkUnused(req.Name, members.Members); err != nil {
		return out, err
	}
	out.Servers, err = in.servers(req, members.Members)
	if err != nil {
		return out, err
	}
	out.Warnings = in.warnings(req, out.Servers)
	tokenReq := httpapi.TokenRequest{
		Scopes:      scopes,
		Valid:       cmp.Or(req.Valid, invitedLifetime),
		Site:        req.Name,
		Renew:       req.Valid == "",
		Reserve:     true,
		Options:     req.Options,
		SendOptions: req.SendOptions,
	}
	if req.DryRun {
		return out, in.Tokens.CheckRequest(tokenReq)
	}
	token, err := in.Tokens.NewToken(r.Context(), tokenReq)
	if err != nil {
		return out, err
	}
	if !token.Renews {
		out.Expires = token.Expires
	}
	inv := siteInvitation{
		Name:      req.Name,
		Servers:   out.Servers,
		Send:      directoriesFor(req.Send),
		Collect:   directoriesFor(req.Collect),
		Token:     token.Text,
		NetworkID: in.Network.ID(),
		Options:   req.Options,
	}
	raw, _ := json.Marshal(inv) // strings always encode
	out.Invitation = keyring.InvitationText(config.InvitationVersion(scopes, inv.Options), raw)
	out.TokenID = token.ID
	return out, nil
}

// invitedScopes checks the names in a request, and returns the scopes of the site's token.
func invitedScopes(req httpapi.InvitationRequest) (scopes []string, _ error) {
	if req.Name == "" {
		return nil, httpapi.Problemf(httpapi.ErrInvalid, "the site needs a name")
	}
	for _, cluster := range req.Send {
		scopes = append(scopes, keyring.ScopeSend+cluster)
	}
	for _, cluster := range req.Collect {
		scopes = append(scopes, keyring.ScopeCollect+cluster)
	}
	if scopes = slices.Compact(slices.Sorted(slices.Values(scopes))); len(scopes) == 0 || len(scopes) > MaxScopes {
		return nil, httpapi.Problemf(httpapi.ErrInvalid, "name 1 to %d clusters that the site sends to or collects", MaxScopes)
	}
	for _, name := range slices.Concat([]string{req.Name}, directoriesFor(req.Send), directoriesFor(req.Collect)) {
		if fsm.CheckIdent(name) != nil {
			return nil, httpapi.Problemf(httpapi.ErrInvalid, "%.100q is not a valid name; use 1-100 letters, digits, '.', '_', ':' or '-', starting with a letter or digit", name)
		}
	}
	for _, cluster := range fsm.InboxOptions(req.Options).Clusters() {
		if !slices.Contains(directoriesFor(req.Collect), cluster) {
			return nil, httpapi.Problemf(httpapi.ErrInvalid, "options names the cluster %.100q, for which the site has no inbox", cluster)
		}
	}
	if err := config.CheckInboxOptions(req.Options); err != nil {
		return nil, httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	return scopes, checkSendOptions(httpapi.TokenRequest{Site: req.Name, Scopes: scopes, SendOptions: req.SendOptions})
}

// checkUnused rejects the name of a site, an invitation or a member, whose files the new site could otherwise forge or receive.
func (in Invitations) checkUnused(name string, members []httpapi.Member) error {
	if err := checkNoMember(name, members); err != nil {
		return err
	}
	sites := in.Network.Sites()
	if i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return strings.EqualFold(s.Name, name) }); i >= 0 {
		return httpapi.Problemf(httpapi.ErrConflict, "a site named %s exists; choose another name, or run %s for its new device", sites[i].Name, httpapi.ReplaceCommand(sites[i].Name))
	}
	if table, _ := in.Network.Table(); httpapi.AwaitsDevice(table, name, "") {
		return httpapi.Problemf(httpapi.ErrConflict, "an earlier invitation for %s is still valid; choose another name, or run %s, which cancels it", name, httpapi.ReplaceCommand(name))
	}
	return nil
}

func checkNoMember(name string, members []httpapi.Member) error {
	if i := slices.IndexFunc(members, func(m httpapi.Member) bool { return strings.EqualFold(m.Name, name) }); i >= 0 {
		return httpapi.Problemf(httpapi.ErrConflict, "a member is already named %s; choose another name", members[i].Name)
	}
	return nil
}

// servers returns the URLs through which the site joins.
func (in Invitations) servers(req httpapi.InvitationRequest, members []httpapi.Member) (urls []string, _ error) {
	alive := slices.DeleteFunc(slices.Clone(members), func(m httpapi.Member) bool { return m.State != "alive" || m.Raft == "" })
	if len(alive) == 0 || in.Network.ID() == "" {
		return nil, httpapi.Problemf(httpapi.ErrUnavailable, "this node has no network yet; try again when it is ready")
	}
	if len(req.Servers) == 0 && req.Work != "" {
		return httpapi.ChooseWorkerServers(members), nil
	}
	if len(req.Servers) == 0 {
		return httpapi.ChooseSiteServers(alive, req.Name), nil
	}
	for _, address := range req.Servers {
		url, ok := httpapi.ServerURL(address)
		if !ok {
			return nil, httpapi.Problemf(httpapi.ErrInvalid, "server %.100q: want host, host:port or https://host:port", address)
		}
		urls = append(urls, url)
	}
	return urls, nil
}

func (in Invitations) warnings(req httpapi.InvitationRequest, servers []string) (all []string) {
	for _, server := range servers {
		if host, _, err := net.SplitHostPort(strings.TrimPrefix(server, "https://")); err == nil && config.IsLoopback(host) {
			all = append(all, fmt.Sprintf("other machines cannot reach %s; name the servers that the site can reach", server))
		}
	}
	table, _ := in.Network.Table()
	for _, cluster := range directoriesFor(req.Send) {
		if _, known := table.Clusters[fsm.ClusterName(cluster)]; !known && !slices.Contains(req.Collect, cluster) {
			all = append(all, fmt.Sprintf("the cluster %s does not exist yet; files for it wait until it has an inbox", cluster))
		}
	}
	return all
}

// directoriesFor returns the clusters in order, without duplicates and without the wildcard.
func directoriesFor(clusters []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(clusters))), func(name string) bool {
		return name == httpapi.EveryCluster
	})
}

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

// inviteWorkers creates an invitation for the command work, and the pool if it is missing.
func (in Invitations) inviteWorkers(
	r *admin.Request, req httpapi.InvitationRequest, newToken func(context.Context, httpapi.TokenRequest) (httpapi.Token, error),
) (out httpapi.SiteInvitation, err error) {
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

	token, err := newToken(r.Context(), tokenReq)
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
