package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// clusterCreator creates the configured clusters that the network lacks. It creates a cluster before
// registering a collector in it, because the registration would create it in mode all.
type clusterCreator struct {
	registry
	want     []fsm.Cluster
	tables   *tableStore
	log      *slog.Logger
	resumed  *broadcast
	isClient bool
}

// PutCollector implements registry.
func (m *clusterCreator) PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	table, _ := m.tables.get()
	for _, c := range m.want {
		if _, known := table.Clusters[c.Name]; !known && string(c.Name) == cluster {
			if _, err := m.create(ctx, c); err != nil {
				return httpapi.Registered{}, fmt.Errorf("create cluster %s: %w", c.Name, err)
			}
		}
	}
	return m.registry.PutCollector(ctx, cluster, id, reg)
}

func specOf(c fsm.Cluster) httpapi.ClusterSpec {
	spec := httpapi.ClusterSpec{Mode: c.Mode, FailoverAfter: c.FailoverAfter.String()}
	if c.Key != nil {
		spec.Key = c.Key.String()
	}
	return spec
}

// create creates a cluster unless it exists, and returns the cluster's settings in the network.
func (m *clusterCreator) create(ctx context.Context, c fsm.Cluster) (httpapi.ClusterSpec, error) {
	actual, err := m.clusterNow(ctx, c.Name)
	if !errors.Is(err, httpapi.ErrNotFound) {
		return actual, err
	}
	if err := m.PutCluster(ctx, string(c.Name), specOf(c)); err != nil {
		return actual, err
	}
	m.log.Info("cluster created", "cluster", c.Name, "mode", c.Mode)
	return specOf(c), nil
}

// loop creates all configured clusters, including those without a local collector, and warns about
// existing clusters with different settings. It returns when it is done or ctx ends.
func (m *clusterCreator) loop(ctx context.Context) {
	for _, c := range m.want {
		for retries := (retry.Backoff{}); ctx.Err() == nil; {
			resumed := m.resumed.next()
			actual, err := m.create(ctx, c)
			if err == nil && actual != specOf(c) {
				differences, remedy := compareCluster(c, actual)
				m.log.Warn("cluster already exists with different settings; keeping the network's settings", "cluster", c.Name,
					"mode", actual.Mode, "configured", c.Mode, "differences", differences, "remedy", remedy)
			}
			if errors.Is(err, httpapi.ErrInvalid) {
				m.log.Error("the network rejected a configured cluster", "cluster", c.Name, "err", err)
			}
			if err == nil || errors.Is(err, httpapi.ErrInvalid) {
				break
			}
			m.log.Debug("cannot create the cluster yet", "cluster", c.Name, "err", err)
			await.SleepOrWake(ctx, retries.Next(retryPolicy(m.isClient, err)), resumed)
			if hasFired(resumed) {
				retries.Reset()
			}
		}
	}
}

// compareCluster lists the settings in which the network's cluster differs from the configured
// one, and the command that applies the configured values.
func compareCluster(want fsm.Cluster, actual httpapi.ClusterSpec) (differences, remedy string) {
	spec := specOf(want)
	command := message.RunOnMember("clusters set", message.Cluster(want.Name))
	var found []string
	add := func(setting, current, configured string) {
		found = append(found, fmt.Sprintf("%s is %s, configured %s", setting, cmp.Or(current, "unset"), cmp.Or(configured, "unset")))
	}
	if actual.Mode != spec.Mode {
		add("mode", string(actual.Mode), string(spec.Mode))
	}
	if actual.Key != spec.Key {
		add("key", actual.Key, spec.Key)
	}
	if len(found) > 0 {
		command = command.With("--mode", message.Word(string(spec.Mode)))
		if spec.Key != "" {
			command = command.With("--key", message.Word(spec.Key))
		}
	}
	if actual.FailoverAfter != spec.FailoverAfter {
		current := actual.FailoverAfter
		configured := fsm.FormatFailover(want.FailoverAfter)
		if d, err := time.ParseDuration(current); err == nil {
			current = fsm.FormatFailover(d)
		}
		add("failover_after", current, configured)
		command = command.With("--failover-after", message.Word(configured))
	}
	return strings.Join(found, "; "), fmt.Sprintf("the configuration only creates clusters; to apply it, run %s", command)
}

// clusterNow implements registry. A legacy server supports only mode all, and creates a cluster
// when its first collector registers.
func (c *client) clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error) {
	var spec httpapi.ClusterSpec
	known := false
	err := c.servers.DoUnlessOutage(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
		known = legacy
		if legacy {
			spec = httpapi.ClusterSpec{Mode: fsm.ModeAll, FailoverAfter: fsm.DefaultFailoverAfter.String()}
			return nil
		}
		table, err := server.ClustersConsistent(ctx)
		if err != nil {
			return err
		}
		var actual httpapi.Cluster
		actual, known = table.Clusters[string(name)]
		spec = httpapi.ClusterSpec{Mode: actual.Mode, Key: actual.Key, FailoverAfter: actual.FailoverAfter}
		return nil
	})
	if err != nil {
		return spec, err
	}
	if !known {
		return spec, httpapi.ErrNotFound
	}
	return spec, nil
}

// PutCluster implements registry.
func (c *client) PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error {
	return c.servers.Do(ctx, func(ctx context.Context, server *httpapi.Client, _ bool) error {
		return server.SetCluster(ctx, name, spec)
	})
}

// The functions below give the cluster of an inbox with the option worker its mode.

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
	grant, _ := m.tables.current().Grant(m.host.ShownToken(ctx))
	return slices.Contains(grant.ActiveOptions()[string(name)], config.OptionWorker)
}

// createPool creates a cluster in mode one, unless it exists. It returns ErrForbidden if the caller may not.
func (m *Member) createPool(ctx context.Context, name fsm.ClusterName) error {
	if err := m.Confirm(ctx); err != nil {
		return err
	}
	if _, exists := m.tables.current().Clusters[name]; exists {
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
		if _, exists := r.tables.current().Clusters[r.cfg.Cluster]; exists {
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
