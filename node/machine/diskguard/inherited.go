package diskguard

import (
	"fmt"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// IsInherited reports whether the id of an outbox or ledger belongs to a node that this node has replaced on its machine.
func (m *Mounts) IsInherited(id string) bool { return m.inherited.Get(id) }

// RenewInherited calls renew for an outbox or inbox whose id is inherited. Call it after [Mounts.CheckSpool], and before
// the directory is opened.
func (m *Mounts) RenewInherited(path string, idAt, renew func(path string) (spool.SpoolID, error)) error {
	id, err := idAt(path)
	if err != nil || !m.IsInherited(id.String()) {
		return nil // opening the directory creates the id, or reports the error
	}
	id, err = renew(path)
	if err != nil {
		return fmt.Errorf("give %s an identity of its own: %w", path, err)
	}
	m.Record(path, id.String()) // on a copied disk, CheckSpool recognizes the directory only by its id
	return nil
}

// MarkWith makes [Mounts.Record] write the [datadir.NameFile]. Call it before any directory is opened.
func (m *Mounts) MarkWith(nodeName string) { m.nodeName = nodeName }

// writeNameFlag ignores errors, because a full disk must not keep a directory closed. The next start retries.
func (m *Mounts) writeNameFlag(path string) {
	if m.nodeName != "" && datadir.ReadNameFile(path) != m.nodeName {
		_ = safepath.ReplaceFile(filepath.Join(path, datadir.NameFile), []byte(m.nodeName+"\n"), 0o644, -1, -1)
	}
}
