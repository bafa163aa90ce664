package work

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// prepareDir returns a directory and the configuration of the worker's node. It uses the first parent that is suitable.
func prepareDir(cfg Config, servers []string) (*dir, config.Config, error) {
	_, token, err := keyring.FromToken(cfg.Invitation.Token)
	if err != nil {
		return nil, config.Config{}, err
	}
	parents := defaultParents()
	if cfg.Dir != "" {
		parents = []string{cfg.Dir}
	}
	var errs []error
	for _, parent := range parents {
		d, site, err := prepareDirIn(parent, token.ID, cfg, servers)
		if err == nil {
			return d, site, nil
		}
		errs = append(errs, fmt.Errorf("cannot work in %s: %w", parent, err))
	}
	return nil, config.Config{}, fmt.Errorf("%w\nGive --dir a directory that the worker's user can write, on a local file system with extended attributes and hard links, such as ext4, XFS or Btrfs", errors.Join(errs...))
}

func prepareDirIn(parent, tokenID string, cfg Config, servers []string) (*dir, config.Config, error) {
	d, err := openDir(parent, tokenID)
	if err != nil {
		return nil, config.Config{}, err
	}
	site, err := configure(d, cfg, servers)
	switch {
	case err == nil:
		return d, site, nil
	case d.isResumed:
		return nil, site, errors.Join(err, d.release())
	}
	return nil, site, errors.Join(err, d.remove())
}

// configure stores the token, builds the node's configuration, and tests the file system.
func configure(d *dir, cfg Config, servers []string) (none config.Config, _ error) {
	if inbox.CheckTags(d.inbox()) != nil {
		return none, errors.New("its file system has no extended attributes")
	}
	inv := cfg.Invitation
	nodeID, err := access.PrepareNodeID(d.data())
	if err != nil {
		return none, err
	}
	if err := datadir.WriteSecret(d.token(), inv.Token); err != nil {
		return none, err
	}
	site, err := config.WorkerSite{
		Name:      fsm.WorkerName(inv.Name, nodeID),
		DataDir:   d.data(),
		TokenFile: d.token(),
		Servers:   servers,
		Proxy:     cfg.Proxy,
		Inbox:     d.inbox(),
		Collect:   inv.Collect[0],
		Tries:     cfg.Each.Tries,
		Outbox:    d.outbox(),
		Send:      inv.Send,
	}.Config()
	if problems, ok := errors.AsType[config.Problems](err); ok { // their remedies concern a configuration file
		return none, errors.New(problems[0].Message)
	}
	if err != nil {
		return none, err
	}
	if problems := (preflight.Check{Config: site}).ProbeSpools(func(config.SpoolProbe) bool { return true }); len(problems) > 0 {
		return none, errors.New(problems[0].Message)
	}
	return site, nil
}

const (
	// findTimeout limits the test of the invitation's servers.
	findTimeout = 10 * time.Second
	// findPatience limits that test once a server has responded, because another member may be switched off.
	findPatience = time.Second
)

// findServers returns the addresses at which this machine reaches the members. It fails only if the invitation has
// expired, or a member rejects it. The node keeps trying the others, because a worker may start before its network.
func findServers(ctx context.Context, cfg Config) ([]string, error) {
	if cause := expiryOf(cfg.Invitation).cause(); cause != "" {
		return nil, rejected(cfg.Invitation, cause)
	}
	plan := setup.Plan{Invitation: cfg.Invitation}
	access, err := launch.InvitedAccess(plan)
	if err != nil {
		return nil, err
	}
	access.From = cfg.Environment.Machine
	access.Route, err = proxy.Route(cfg.Proxy)
	if err != nil {
		return nil, fmt.Errorf("--proxy: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	servers, errs := launch.FindServers(ctx, access, plan, findPatience)
	var responding, silent, causes []string
	for i, err := range errs {
		switch {
		case launch.IsRejection(err):
			return nil, rejected(cfg.Invitation, err.Error())
		case err != nil:
			silent = append(silent, servers[i])
			causes = append(causes, err.Error())
		default:
			responding = append(responding, servers[i])
		}
	}
	if len(responding) == 0 {
		cfg.Notify("no member responds, and the worker keeps trying: " + strings.Join(causes, "; "))
	}
	return append(responding, silent...), nil // the node tries them in this order
}

// expiry is the time at which an invitation ends. It is zero for an invalid token, which prepareDir reports.
type expiry struct{ at time.Time }

func expiryOf(inv setup.Invitation) expiry {
	_, token, _ := keyring.FromToken(inv.Token)
	return expiry{token.Expires}
}

// cause returns "" until the invitation has ended. From then on, a member still serves the table, but no tunnel.
func (e expiry) cause() string {
	if e.at.IsZero() || time.Now().Before(e.at) {
		return ""
	}
	return "it expired at " + e.at.UTC().Format(time.RFC3339)
}

func rejected(inv setup.Invitation, cause string) error {
	if inv.IsForStage() {
		return fmt.Errorf("the network rejects the token of this stage: %s; repeat the command that has started it", cause)
	}
	return fmt.Errorf("the network rejects the invitation: %s; create another with 'bucket-relay invite NAME --work CLUSTER' on a member", cause)
}
