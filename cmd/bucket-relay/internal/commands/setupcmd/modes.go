package setupcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// modeFlag holds the values of --mode, which are MODE or CLUSTER=MODE.
type modeFlag []string

func (f *modeFlag) addTo(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar((*[]string)(f), "mode", nil, "create the clusters of --collect in the mode all or one, as `[cluster=]mode`; can be repeated")
	cli.CompleteFlag(cmd, "mode", cli.OneOf("all", "one"))
}

// byCluster returns the modes for the clusters that inv collects for.
func (f modeFlag) byCluster(inv setup.Invitation) (map[string]string, error) {
	modes := map[string]string{}
	for _, value := range f {
		clusters, mode := inv.Collect, value
		if cluster, text, isNamed := strings.Cut(value, "="); isNamed {
			clusters = []string{cluster}
			mode = text
		}
		if mode != "all" && mode != "one" {
			return nil, fmt.Errorf("--mode %q: want all or one; for the mode key, use %s once the network has formed", value, cli.Suggest("clusters", "set"))
		}
		if len(clusters) == 0 || !slices.Contains(inv.Collect, clusters[0]) {
			return nil, fmt.Errorf("--mode %q needs --collect for its cluster; give it on the members that have the inboxes", value)
		}
		for _, cluster := range clusters {
			modes[cluster] = mode
		}
	}
	for _, cluster := range config.WorkerClusters(inv.Options) {
		if modes[cluster] == "all" {
			return nil, fmt.Errorf("--mode all contradicts the option worker of the inbox for %s, which needs the mode one", cluster)
		}
	}
	return modes, nil
}

// checkWorkers rejects the option worker for a cluster that exists with another mode than one.
func checkWorkers(options config.OptionsByCluster, clusters map[string]httpapi.Cluster) error {
	for _, name := range config.WorkerClusters(options) {
		if err := config.CheckWorkerMode(name, clusters[name].Mode); err != nil {
			return explainRejected(err)
		}
	}
	return nil
}

// checkAddedWorkers is like checkWorkers, but also consults the files of a node, which may be stopped.
func checkAddedWorkers(options config.OptionsByCluster, clusters map[string]httpapi.Cluster, cfg config.Config) error {
	all := map[string]httpapi.Cluster{}
	for _, c := range slices.AppendSeq(slices.Clone(cfg.Clusters), maps.Values(cfg.Table.Clusters)) {
		all[string(c.Name)] = httpapi.Cluster{Mode: c.Mode}
	}
	maps.Copy(all, clusters)
	return checkWorkers(options, all)
}

// warnOfPlannedModes calls warnOfOtherModes for a new node, which must be ready.
func warnOfPlannedModes(ctx context.Context, w io.Writer, p setup.Plan) {
	modes := map[string]string{}
	maps.Copy(modes, p.Modes)
	for _, cluster := range config.WorkerClusters(p.InboxOptions()) {
		modes[cluster] = "one"
	}
	access, err := launch.InvitedAccess(p)
	if err != nil || len(modes) == 0 || !p.IsMember() {
		return
	}
	table, _ := launch.ReadTable(ctx, access, "https://"+setup.LocalAddress(p.HTTP)) // the node reports the difference too
	warnOfOtherModes(w, modes, table.Clusters)
}

// warnOfOtherModes reports each cluster that exists with another mode than the wanted one.
func warnOfOtherModes(w io.Writer, wanted map[string]string, clusters map[string]httpapi.Cluster) {
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if cluster, exists := clusters[name]; exists && string(cluster.Mode) != wanted[name] {
			fmt.Fprintf(w, "warning: the cluster %s already has the mode %s, and keeps it; to change that, run %s\n",
				name, cluster.Mode, cli.Suggest("clusters", "set", name, "--mode", wanted[name]))
		}
	}
}
