package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// inviteWorkers creates an invitation for the command work, and the pool if it is missing.
func (o *inviteFlags) inviteWorkers(ctx context.Context, c *cli.Call, valid time.Duration) error {
	inv, err := o.workInvitation(c.Args[0])
	if err != nil {
		return cli.Usage(err)
	}
	members, err := describeNetwork(ctx, c, &inv)
	if err != nil {
		return err
	}
	if err := checkNoSite(ctx, c, inv.Name); err != nil {
		return err
	}
	if err := c.ProtectOutput(); err != nil {
		return err
	}
	if err := chooseWorkerServers(ctx, c, &inv, members); err != nil {
		return err
	}
	req := httpapi.TokenRequest{
		Scopes:         append(setup.ClusterScopes(inv.Send, inv.Collect), keyring.ScopeWork),
		Valid:          valid.String(),
		Site:           inv.Name,
		Options:        inv.Options,
		Subdirectories: true,
		Servers:        inv.Servers,
	}
	token, err := c.Node.NewToken(ctx, req)
	if err != nil {
		return err
	}
	if err := createPool(ctx, c, o.work); err != nil {
		return err
	}
	inv.Token = token.Text
	adviseOnResults(ctx, c, inv)
	describeWorkInvitation(c, inv, token)
	return cli.Show(
		c,
		invited{Invitation: inv.Text(), Name: inv.Name, Servers: inv.Servers, TokenID: token.ID, Expires: token.Expires},
		nil,
		printInvited,
	)
}

// workInvitation returns the part of an invitation for workers that the flags decide.
func (o *inviteFlags) workInvitation(name string) (inv setup.Invitation, err error) {
	switch {
	case o.member, o.replace, len(o.spools.collect) > 0:
		return inv, errors.New("--work cannot be combined with --member, --replace or --collect")
	case len(o.spools.send) > 1:
		return inv, errors.New("workers send their results to one cluster; give --send once")
	case strings.ContainsAny(o.work+strings.Join(o.spools.send, ""), "=,"):
		return inv, errors.New("workers choose their directories and options themselves; give --work and --send only the name of a cluster")
	}
	inv = setup.Invitation{
		Name:           name,
		Collect:        []string{o.work},
		Send:           o.spools.send,
		Options:        map[string][]string{o.work: {config.OptionWorker}},
		Subdirectories: true,
	}
	inv.Servers, err = serverURLs(o.servers)
	if err != nil {
		return inv, err
	}
	return inv, inv.CheckNames()
}

// chooseWorkerServers sets the invitation's servers, unless --server has named them.
func chooseWorkerServers(ctx context.Context, c *cli.Call, inv *setup.Invitation, alive []httpapi.Member) error {
	if len(inv.Servers) > 0 {
		return nil
	}
	all, err := c.Node.Members(ctx)
	if err != nil {
		return err
	}
	inv.Servers = httpapi.ChooseWorkerServers(all.Members)
	inv.Fallbacks = setup.LocalFallbacks(inv.Servers, (*dial.Machine)(nil).Stack())
	warnAboutLoopback(c, alive)
	return nil
}

// checkNoSite rejects the name of a lasting site, which 'sites revoke' would lock out together with the workers.
func checkNoSite(ctx context.Context, c *cli.Call, name string) error {
	all, err := c.Node.Tokens(ctx)
	if err != nil {
		return err
	}
	for _, t := range all.Tokens {
		isValid := !t.Revoked && time.Now().Before(t.Expires)
		if isValid && strings.EqualFold(t.Site, name) && !slices.Contains(t.Scopes, keyring.ScopeWork) {
			return fmt.Errorf("a site is already named %s; choose another name for the workers", t.Site)
		}
	}
	return nil
}

func createPool(ctx context.Context, c *cli.Call, name string) error {
	table, err := c.Node.Clusters(ctx, 0, 0)
	if _, exists := table.Clusters[name]; err != nil || exists {
		return err
	}
	if err := c.Node.SetCluster(ctx, name, httpapi.ClusterSpec{Mode: "one"}); err != nil {
		return fmt.Errorf("create the pool %s: %w", name, err)
	}
	fmt.Fprintf(c.Details(), "note: created the cluster %s in mode one\n", name)
	return nil
}

// adviseOnResults recommends a mode for the cluster of the results. It prints nothing if the node cannot list the clusters.
func adviseOnResults(ctx context.Context, c *cli.Call, inv setup.Invitation) {
	table, err := c.Node.Clusters(ctx, 0, 0)
	if err != nil || len(inv.Send) == 0 {
		return
	}
	name := inv.Send[0]
	cluster := table.Clusters[name]
	if risk := httpapi.ResultsModeRisk(name, cluster.Mode, len(cluster.Collectors)); risk != "" {
		fmt.Fprintf(c.Stderr, "note: %s; if one inbox is enough, run %s\n", risk, c.Suggest("clusters", "set", name, "--mode", "one"))
	}
}

func describeWorkInvitation(c *cli.Call, inv setup.Invitation, token httpapi.Token) {
	results := ""
	command := `COMMAND "{}"`
	if len(inv.Send) > 0 {
		results = " and send results to " + inv.Send[0]
		command += ` "{result}.EXTENSION"`
	}
	fmt.Fprintf(c.Stderr, "The invitation lets any number of workers take jobs from %s%s, through %s.\n", inv.Collect[0], results, strings.Join(inv.Servers, " and "))
	fmt.Fprintf(c.Stderr, "It expires at %s. To end all its workers sooner, run %s.\n", token.Expires.Local().Format(view.ExpiryLayout), c.Suggest("sites", "revoke", inv.Name))
	fmt.Fprintf(c.Stderr, "Keep it as secret as a password. Copy it to each machine as %s.invite, and run there:\n", inv.Name)
	fmt.Fprintf(c.Stderr, "  bucket-relay work %s.invite -- %s\n", inv.Name, command)
}
