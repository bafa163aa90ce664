package setup

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// NamedClusters returns the clusters in order, without duplicates and without the wildcard.
func NamedClusters(clusters []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(clusters))), func(name string) bool { return name == "*" })
}

// ClusterScopes returns the scopes of a token that may send to and collect for the given clusters.
func ClusterScopes(send, collect []string) (scopes []string) {
	for _, cluster := range send {
		scopes = append(scopes, keyring.ScopeSend+cluster)
	}
	for _, cluster := range collect {
		scopes = append(scopes, keyring.ScopeCollect+cluster)
	}
	return scopes
}

// ClustersIn returns the clusters of the scopes of one kind, such as keyring.ScopeSend.
func ClustersIn(scopes []string, kind string) (clusters []string) {
	for _, scope := range scopes {
		if cluster, ok := strings.CutPrefix(scope, kind); ok {
			clusters = append(clusters, cluster)
		}
	}
	return clusters
}
