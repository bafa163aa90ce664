package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// clusterMaker creates the configured clusters that the network lacks. It creates a cluster before
// registering a collector in it, because the registration would create it in mode all.
type clusterMaker struct {
	registry
	want   []fsm.Cluster
	tables *tableStore
	log    *slog.Logger
}

// PutCollector implements registry.
func (m *clusterMaker) PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	table, _ := m.tables.get()
	for _, c := range m.want {
		if _, known := table.Clusters[c.Name]; !known && string(c.Name) == cluster {
			if _, err := m.make(ctx, c); err != nil {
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

// make creates a cluster unless it exists, and returns the cluster's settings in the network.
func (m *clusterMaker) make(ctx context.Context, c fsm.Cluster) (httpapi.ClusterSpec, error) {
	is, err := m.clusterNow(ctx, c.Name)
	if !errors.Is(err, httpapi.ErrNotFound) {
		return is, err
	}
	if err := m.PutCluster(ctx, string(c.Name), specOf(c)); err != nil {
		return is, err
	}
	m.log.Info("cluster created", "cluster", c.Name, "mode", c.Mode)
	return specOf(c), nil
}

// loop creates all configured clusters, including those without a local collector, and warns about
// existing clusters with different settings. It returns when it is done or ctx ends.
func (m *clusterMaker) loop(ctx context.Context) {
	for _, c := range m.want {
		for pause := registerPauseMin; ctx.Err() == nil; pause = min(2*pause, registerPauseMax) {
			is, err := m.try(ctx, c)
			if err == nil && is != specOf(c) {
				differences, remedy := compareCluster(c, is)
				m.log.Warn("cluster already exists with different settings; keeping the network's settings", "cluster", c.Name,
					"mode", is.Mode, "configured", c.Mode, "differences", differences, "remedy", remedy)
			}
			if errors.Is(err, httpapi.ErrInvalid) {
				m.log.Error("the network rejected a configured cluster", "cluster", c.Name, "err", err)
			}
			if err == nil || errors.Is(err, httpapi.ErrInvalid) {
				break
			}
			m.log.Debug("cannot create the cluster yet", "cluster", c.Name, "err", err)
			sleep(ctx, pause)
		}
	}
}

// compareCluster lists the settings in which the network's cluster differs from the configured
// one, and the command that applies the configured values.
func compareCluster(want fsm.Cluster, is httpapi.ClusterSpec) (differences, remedy string) {
	spec, command := specOf(want), "bucket-relay cluster set "+string(want.Name)
	var found []string
	add := func(setting, has, configured string) {
		found = append(found, fmt.Sprintf("%s is %s, configured %s", setting, cmp.Or(has, "unset"), cmp.Or(configured, "unset")))
	}
	if is.Mode != spec.Mode {
		add("mode", string(is.Mode), string(spec.Mode))
	}
	if is.Key != spec.Key {
		add("key", is.Key, spec.Key)
	}
	if len(found) > 0 {
		command += " --mode " + string(spec.Mode)
		if spec.Key != "" {
			command += " --key '" + strings.ReplaceAll(spec.Key, "'", `'\''`) + "'"
		}
	}
	if is.FailoverAfter != spec.FailoverAfter {
		has, configured := is.FailoverAfter, fsm.FormatFailover(want.FailoverAfter)
		if has == fsm.FailoverNever.String() {
			has = fsm.NeverText
		}
		add("failover_after", has, configured)
		command += " --failover-after " + configured
	}
	return strings.Join(found, "; "), "the configuration only creates clusters; to apply it, run `" + command + "`"
}

func (m *clusterMaker) try(ctx context.Context, c fsm.Cluster) (httpapi.ClusterSpec, error) {
	ctx, cancel := context.WithTimeout(ctx, registerTime)
	defer cancel()
	return m.make(ctx, c)
}

// clusterNow implements registry.
func (n *Network) clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error) {
	if err := n.Confirm(ctx); err != nil {
		return httpapi.ClusterSpec{}, err
	}
	table, _ := n.tables.get()
	c, ok := table.Clusters[name]
	if !ok {
		return httpapi.ClusterSpec{}, httpapi.ErrNotFound
	}
	return specOf(c), nil
}

// clusterNow implements registry. A legacy server supports only mode all, and creates a cluster
// when its first collector registers.
func (c *client) clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error) {
	var spec httpapi.ClusterSpec
	known := false
	err := c.anyServer(ctx, func(ctx context.Context, server *httpapi.Client, original bool) error {
		if known = original; original {
			spec = httpapi.ClusterSpec{Mode: fsm.ModeAll, FailoverAfter: fsm.DefaultFailoverAfter.String()}
			return nil
		}
		table, err := server.ClustersConsistent(ctx)
		if err != nil {
			return err
		}
		var is httpapi.Cluster
		is, known = table.Clusters[string(name)]
		spec = httpapi.ClusterSpec{Mode: is.Mode, Key: is.Key, FailoverAfter: is.FailoverAfter}
		return nil
	})
	if err == nil && !known {
		err = httpapi.ErrNotFound
	}
	return spec, err
}

// PutCluster implements registry.
func (c *client) PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error {
	return c.anyServer(ctx, func(ctx context.Context, server *httpapi.Client, _ bool) error {
		return server.SetCluster(ctx, name, spec)
	})
}
