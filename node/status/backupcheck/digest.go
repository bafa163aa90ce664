package backupcheck

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// The kinds of state. Their values are stored, and appear in messages.
const (
	kindTokens      = "tokens"
	kindRevocations = "revocations"
	kindSites       = "sites" // their grants
	kindClusters    = "clusters"
	kindInboxes     = "inboxes"
	kindKeys        = "network keys"
)

var kinds = []string{kindSites, kindTokens, kindRevocations, kindClusters, kindInboxes, kindKeys}

// Describe returns the description of a backup with a snapshot and network keys. If keys is nil, the description omits
// them, and a [Monitor] assumes that the backup has the keys that the member has when it starts.
func Describe(snapshot []byte, keys *keyring.Ring, saved time.Time) (httpapi.Backup, error) {
	view, _, err := fsm.ReadSnapshot(bytes.NewReader(snapshot))
	if err != nil {
		return httpapi.Backup{}, err
	}
	b := httpapi.Backup{Saved: saved, NetworkID: view.NetworkID, Index: view.Applied, Digests: digestsOf(view)}
	if keys != nil {
		b.Digests[kindKeys] = digestOfKeys(keys)
	}
	return b, nil
}

// digestsOf returns the digests of the replicated state. It omits the addresses of inboxes, which their nodes register
// again after a restore.
func digestsOf(view fsm.View) map[string]string {
	type cluster struct {
		Name          fsm.ClusterName
		Mode          fsm.Mode
		Key           string
		FailoverAfter time.Duration
	}
	var clusters []cluster
	var inboxes []fsm.Collector
	for _, name := range view.Table.Names() {
		c := view.Table.Clusters[name]
		settings := cluster{Name: name, Mode: c.Mode, FailoverAfter: c.FailoverAfter}
		if c.Key != nil {
			settings.Key = c.Key.String()
		}
		clusters = append(clusters, settings)
		for _, inbox := range c.Collectors {
			inboxes = append(inboxes, fsm.Collector{ID: inbox.ID, Cluster: name, Node: inbox.Node, State: inbox.State})
		}
	}
	var tokens []string
	for _, t := range view.Tokens {
		tokens = append(tokens, t.ID)
	}
	grants := slices.Clone(view.Table.Grants)
	for i := range grants {
		grants[i].Device = fsm.Device{} // the members record it again after a restore
	}
	return map[string]string{
		kindSites:       digest(grants),
		kindTokens:      digest(tokens),
		kindRevocations: digest(view.Table.Revoked),
		kindClusters:    digest(clusters),
		kindInboxes:     digest(inboxes),
	}
}

// digestOfKeys uses only the public ids. keys may be nil.
func digestOfKeys(keys *keyring.Ring) string {
	if keys == nil {
		return ""
	}
	return digest(keys.Names())
}

// digest returns "" for an empty list.
func digest[T any](items []T) string {
	if len(items) == 0 {
		return ""
	}
	raw, _ := json.Marshal(items) // cannot fail for plain data
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:])
}
