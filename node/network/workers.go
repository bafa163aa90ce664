package network

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file gives the cluster of an inbox with the option worker its mode.

type limitedToGrantKey struct{}

// limitToGrant marks the context of a registration whose caller has no right to set clusters.
func limitToGrant(ctx context.Context) context.Context {
	return context.WithValue(ctx, limitedToGrantKey{}, struct{}{})
}

// mayCreatePool reports whether an operator has chosen the option worker: as the caller, or in the caller's grant.
func (m *Member) mayCreatePool(ctx context.Context, name fsm.ClusterName) bool {
	if ctx.Value(limitedToGrantKey{}) == nil {
		return true
	}
	grant, _ := m.tables.newest().Grant(m.host.ShownToken(ctx))
	return slices.Contains(grant.ActiveOptions()[string(name)], config.OptionWorker)
}

// createPool creates a cluster in mode one, unless it exists. It returns ErrForbidden if the caller may not.
func (m *Member) createPool(ctx context.Context, name fsm.ClusterName) error {
	if err := m.Confirm(ctx); err != nil {
		return err
	}
	if _, exists := m.tables.newest().Clusters[name]; exists {
		return nil
	}
	if !m.mayCreatePool(ctx, name) {
		return httpapi.Problemf(httpapi.ErrForbidden,
			"the cluster %s does not exist, and only an operator may give it the mode one, which a worker needs", name)
	}
	_, err := m.Write(ctx, fsm.ClusterPut{Name: name, Mode: fsm.ModeOne}, func(ctx context.Context, c *httpapi.Client) error {
		return c.SetCluster(ctx, string(name), httpapi.ClusterSpec{Mode: fsm.ModeOne})
	})
	return err
}

// poolDeniedError wraps the ErrForbidden of a worker whose cluster does not exist.
type poolDeniedError struct{ error }

func (e poolDeniedError) Unwrap() error { return e.error }

func isPoolDenied(err error) bool {
	_, isDenied := errors.AsType[poolDeniedError](err)
	return isDenied
}

// poolRemedy is the remedy for a poolDeniedError. It also covers a token that may not collect for the cluster at all.
func poolRemedy(remedies config.TokenRemedies, cluster fsm.ClusterName) message.Text {
	if remedies.Site == "" { // only a site has a grant
		return message.Format("run %s; if the token does not permit that cluster, %s",
			setModeOne(cluster), remedies.Scope("--collect", cluster))
	}
	inbox := message.Word(string(cluster) + "," + config.OptionWorker)
	set := message.RunOnMember("sites set", message.Site(remedies.Site)).With("--collect", inbox)
	return message.Format("run %s", set)
}

// setModeOne returns the command that creates a cluster for workers.
func setModeOne(cluster fsm.ClusterName) message.Command {
	set := message.RunOnMember("clusters set", message.Cluster(cluster))
	return set.With("--mode", message.Word(string(fsm.ModeOne)))
}

// awaitCluster waits until the table has the collector's cluster, or resumed is closed. It returns false if the delay
// or ctx ends first.
func (r *registrar) awaitCluster(ctx context.Context, delay time.Duration, resumed <-chan struct{}) bool {
	ctx, cancel := context.WithTimeout(ctx, delay)
	defer cancel()
	for {
		_, changed := r.tables.get()
		if _, exists := r.tables.newest().Clusters[r.cfg.Cluster]; exists {
			return true
		}
		select {
		case <-changed:
		case <-resumed:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// explainOlderServer adds the remedy if a server does not know the field worker. Registering without that field would
// create the cluster in mode all, in which every worker runs every job.
func explainOlderServer(err error, cluster fsm.ClusterName) error {
	if p, ok := errors.AsType[*httpapi.Problem](err); !ok || p.Code != "bad-body" {
		return err
	}
	return message.Errorf("the member is too old to create the cluster of a worker; upgrade it, or run %s",
		setModeOne(cluster))
}
