package sendcmd

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// sendSource is a send.Source that learns the names of the collectors from the tables that it returns. A
// collector thus has a name even if it joins or leaves during a long wait. Safe for concurrent use.
type sendSource struct {
	*httpapi.Client
	cluster string

	mu    sync.Mutex
	names map[string]string // by collector id; the name is empty if the node did not provide it
}

func newSendSource(node *httpapi.Client, cluster string) *sendSource {
	return &sendSource{Client: node, cluster: cluster, names: map[string]string{}}
}

// Clusters implements send.Source.
func (s *sendSource) Clusters(ctx context.Context, index uint64, wait time.Duration) (httpapi.Clusters, error) {
	table, err := s.Client.Clusters(ctx, index, wait)
	collectors := table.Clusters[s.cluster].Collectors
	var nodes map[string]string
	if s.hasUnnamedNewcomer(collectors) {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // the files wait meanwhile
		defer cancel()
		nodes = lookup.NodeNames(ctx, s.Client)
	}
	names := httpapi.Clusters{Clusters: map[string]httpapi.Cluster{s.cluster: {Collectors: collectors}}}.CollectorNames(nodes)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range collectors {
		s.names[c.ID] = cmp.Or(httpapi.ShortName(names.Name(c.ID)), s.names[c.ID])
	}
	return table, err
}

// hasUnnamedNewcomer reports whether a collector is listed for the first time, and only with the id of its node.
func (s *sendSource) hasUnnamedNewcomer(collectors []httpapi.ClusterCollector) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range collectors {
		if _, seen := s.names[c.ID]; !seen && c.Node != "" && c.NodeName == "" {
			return true
		}
	}
	return false
}

// label returns the name of a collector, or else its id.
func (s *sendSource) label(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.names[id], id)
}
