package connectorcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// queryClusters returns the clusters that the machine's node knows, or nil if it does not respond.
func queryClusters(ctx context.Context, node setup.Installed) map[string]httpapi.Cluster {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	client, _, err := launch.Connect(ctx, node)
	if err != nil {
		return nil
	}
	defer client.Close()
	table, _ := client.Clusters(ctx, 0, 0) // an error costs only a hint
	return table.Clusters
}

// suggestWorker returns a note if dir is an inbox in a cluster of mode one that could have the option worker.
func suggestWorker(inboxes []config.Collector, dir string, clusters map[string]httpapi.Cluster) []string {
	for _, col := range inboxes {
		cluster := string(col.Cluster)
		wouldGain := !col.Worker && !col.Numbered && !col.KeepsFiles()
		if wouldGain && clusters[cluster].Mode == "one" && config.Resolve(col.Spool) == config.Resolve(dir) {
			return []string{fmt.Sprintf("files wait in this inbox while the service is slow or stopped; to let other workers take them, "+
				"run %s on each machine with an inbox for %s", cli.Suggest("add", "--collect", cluster+",worker"), cluster)}
		}
	}
	return nil
}

// suggestSubdirectories returns a note if dir is an inbox whose subdirectories the service would skip.
func suggestSubdirectories(inboxes []config.Collector, dir string, cfg each.Config) []string {
	for _, col := range inboxes {
		entersThem := cfg.Subdirectories || cfg.Ordered || col.BySender // each detects by_sender itself
		if col.HasDirectories() && !entersThem && config.Resolve(col.Spool) == config.Resolve(dir) {
			return []string{"this inbox accepts files in subdirectories, which the service skips; to process them, repeat the command with --subdirectories"}
		}
	}
	return nil
}
