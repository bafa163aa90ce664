package connectorcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// stageFlags are the flags with which a member runs work as a stage of a pipeline. The member's node makes the invitation.
// From then on, the stage is an ordinary worker, which needs no particular member.
type stageFlags struct {
	from, to, user string
}

// stageFlagNames lists the flags that a service does not store, because its invitation replaces them.
var stageFlagNames = []string{"from", "to", "user"}

func (s *stageFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.from, "from", "", "on a member, take the jobs of this `cluster`, without an invitation")
	f.StringVar(&s.to, "to", "", "send the results to this `cluster`: the next stage, or an inbox from add --collect; omit it if the command has no results")
	f.StringVar(&s.user, "user", "", "without --start, root runs the stage as this `user` (default: the user of sudo, or else nobody)")
	cli.GroupFlags(cmd, "Flags for a stage", stageFlagNames...)
	cli.CompleteFlag(cmd, "from", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "to", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.NoCompletion(cmd, "user")
}

func (s *stageFlags) validate(c *cli.Call, asService *serviceFlags) error {
	for _, name := range stageFlagNames {
		f := c.Cmd.Flag(name)
		switch {
		case f.Changed && f.Value.String() == "":
			return fmt.Errorf("--%s is empty", name)
		case f.Changed && s.from == "":
			return fmt.Errorf("--%s needs --from; an invitation names its clusters itself", name)
		}
	}
	switch {
	case s.from != "" && len(argsBeforeDash(c)) > 0:
		return errors.New("give --from or an invitation, not both")
	case s.user != "" && (asService.start || asService.stop):
		return errors.New("--user cannot be combined with --start or --stop; a service runs as the user bucket-relay")
	}
	return nil
}

func argsBeforeDash(c *cli.Call) []string {
	if at := c.Cmd.ArgsLenAtDash(); at >= 0 {
		return c.Args[:at]
	}
	return c.Args
}

// runStage carries out a command line with --from.
func (o *workFlags) runStage(ctx context.Context, c *cli.Call) error {
	if err := c.ConnectToLocal(ctx); err != nil {
		return cli.Usage(err)
	}
	defer c.Node.Close()
	if o.asService.stop {
		return o.stopStage(ctx, c)
	}
	o.Invitation = setup.Invitation{Collect: []string{o.stage.from}}
	if o.stage.to != "" {
		o.Invitation.Send = []string{o.stage.to}
	}
	if err := o.prepare(c); err != nil { // first, so that a mistake leaves nothing in the network
		return err
	}
	user, err := o.stageUser()
	if err != nil {
		return err
	}
	o.Invitation, err = o.stage.admit(ctx, c)
	if err != nil {
		return err
	}
	if o.asService.start {
		err := o.asService.run(ctx, c, o.job(ctx, c))
		o.stage.revokeUnused(ctx, c, o.Invitation.Name, installedStages()) // after a failure, that is the new token
		o.stage.noteOtherRoutes(ctx, c)
		return err
	}
	o.stage.revokeUnused(ctx, c, o.Invitation.Name, append(installedStages(), o.Invitation))
	o.stage.noteOtherRoutes(ctx, c)
	c.Node.Close()
	if err := o.becomeUser(user); err != nil {
		return err
	}
	return o.run(ctx, c)
}

// admit asks the member for the stage's invitation.
func (s *stageFlags) admit(ctx context.Context, c *cli.Call) (none setup.Invitation, _ error) {
	made, err := c.Node.AdmitStage(ctx, httpapi.StageRequest{From: s.from, To: s.to})
	if errors.Is(err, httpapi.ErrClientOnly) {
		return none, errors.New("--from needs a member, and this machine is a site; " +
			"give work an invitation from 'bucket-relay invite NAME --work CLUSTER'")
	}
	if err != nil {
		return none, err
	}
	inv, err := setup.Parse(made.Invitation)
	if err != nil {
		return none, err
	}
	inv.Fallbacks = setup.LocalFallbacks(inv.Servers, (*dial.Machine)(nil).Stack())
	table, _ := c.Node.Clusters(ctx, 0, 0) // only for a note
	if results, exists := table.Clusters[s.to]; s.to != "" && !exists && table.Index > 0 {
		fmt.Fprintf(c.Stderr, "note: the results wait until %s has a stage or an inbox\n", s.to)
	} else if risk := httpapi.ResultsModeRisk(s.to, results.Mode, len(results.Collectors)); risk != "" {
		fmt.Fprintf(c.Stderr, "note: %s; if one inbox is enough, run %s\n", risk, c.Suggest("clusters", "set", s.to, "--mode", "one"))
	}
	return inv, nil
}

// noteOtherRoutes names the members whose workers of this stage have another --to, because their jobs pass other stages.
func (s *stageFlags) noteOtherRoutes(ctx context.Context, c *cli.Call) {
	all, _ := c.Node.Tokens(ctx) // only for a note
	var members []string
	for _, t := range all.Tokens {
		isInUse := !t.Revoked && len(t.Collectors) > 0 && t.Expires.Equal(httpapi.StageExpiry())
		sendsThere := slices.Contains(t.Scopes, keyring.ScopeSend+s.to)
		hasResults := slices.ContainsFunc(t.Scopes, func(scope string) bool { return strings.HasPrefix(scope, keyring.ScopeSend) })
		isOtherRoute := !sendsThere && (hasResults || s.to != "")
		if isInUse && isOtherRoute && slices.Contains(t.Scopes, keyring.ScopeCollect+s.from) {
			members = append(members, strings.TrimPrefix(t.Site, httpapi.StageName(s.from, "")))
		}
	}
	if len(members) > 0 {
		fmt.Fprintf(c.Stderr, "note: %s still has workers with another --to on %s; repeat this line there, and end any worker in a terminal\n",
			s.from, console.Printable(strings.Join(slices.Compact(slices.Sorted(slices.Values(members))), ", ")))
	}
}

// installedStages returns the invitations of this machine's services. Only root can read them.
func installedStages() (invitations []setup.Invitation) {
	all, _ := instance.List(service.Worker)
	for _, i := range all {
		if inv, err := invitationOf(i); err == nil && inv.IsForStage() {
			invitations = append(invitations, inv)
		}
	}
	return invitations
}

// revokeUnused revokes the tokens of this member's stage that neither a worker nor one of the given invitations uses. It
// returns how many it has revoked, and how many remain. A failure is only a warning, because the next call repeats it.
func (s *stageFlags) revokeUnused(ctx context.Context, c *cli.Call, name string, inUse []setup.Invitation) (revoked, left int) {
	all, err := c.Node.Tokens(ctx)
	for _, t := range all.Tokens {
		if t.Site != name || t.Revoked || !t.Expires.Equal(httpapi.StageExpiry()) {
			continue
		}
		if len(t.Collectors) > 0 || slices.ContainsFunc(inUse, func(inv setup.Invitation) bool { return inv.TokenID() == t.ID }) {
			left++
			continue
		}
		err = errors.Join(err, c.Node.RevokeToken(ctx, t.ID))
		revoked++
	}
	if err != nil {
		fmt.Fprintf(c.Stderr, "warning: cannot revoke the former tokens of this stage (%s); repeat the command later\n", console.Printable(err.Error()))
	}
	return revoked, left
}

// stopStage removes the service of a stage, if it has one, and revokes the stage's token. The pool and its jobs stay.
func (o *workFlags) stopStage(ctx context.Context, c *cli.Call) error {
	isOfPool := func(inv setup.Invitation) bool { return inv.Collect[0] == o.stage.from }
	installed := installedStages()
	if i := slices.IndexFunc(installed, isOfPool); i >= 0 {
		o.Invitation = installed[i]
		if err := o.asService.run(ctx, c, o.job(ctx, c)); err != nil {
			return err
		}
		o.stage.revokeUnused(ctx, c, o.Invitation.Name, nil)
		return nil
	}
	status, err := c.Node.Status(ctx)
	if err != nil {
		return err
	}
	switch revoked, left := o.stage.revokeUnused(ctx, c, httpapi.StageName(o.stage.from, status.Name), nil); {
	case left > 0:
		return fmt.Errorf("the stage %s has no service on %s, but still has a worker; end that process, and repeat the command",
			o.stage.from, status.Name)
	case revoked == 0:
		return fmt.Errorf("%s has no stage %s; %s lists the stages and their workers", status.Name, o.stage.from, c.Suggest("jobs", "--all"))
	}
	return c.Done("stopped", o.stage.from, "removed the stage %s from "+status.Name)
}

// stageUser returns the user for a stage that root runs in a terminal, or nil for any other stage. Root could read the
// network key.
func (o *workFlags) stageUser() (*userdb.User, error) {
	switch {
	case o.asService.start:
		return nil, nil
	case o.stage.user != "" && o.stage.user != userdb.OwnName() && os.Geteuid() != 0:
		return nil, cli.Usage(errors.New("--user needs sudo"))
	case os.Geteuid() != 0:
		return nil, nil
	case o.stage.user != "":
		return userdb.Lookup(o.stage.user)
	case userdb.Operator() != nil:
		return userdb.Operator(), nil
	}
	return userdb.Lookup("nobody")
}

// becomeUser gives up root for good, unless user is nil or root.
func (o *workFlags) becomeUser(user *userdb.User) error {
	if user == nil || user.UID == 0 {
		return nil
	}
	if err := user.Become(); err != nil {
		return fmt.Errorf("cannot run as %s: %w", user.Name, err)
	}
	o.Notify("the stage runs as " + user.Name + ", so that its command cannot read the network key; --user names another user")
	if err := o.Each.FindProgram(); err != nil {
		return cli.Usage(err)
	}
	return nil
}
