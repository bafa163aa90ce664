package consensus

import (
	"bytes"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
)

// Seed writes raft state to an empty directory. A node that starts with this state is the only voter of the
// snapshot's network. The log starts at generation, which must come from [NewGeneration].
func Seed(dir, nodeID, address string, snapshot []byte, generation uint64) error {
	const term = 1
	view, _, err := fsm.ReadSnapshot(bytes.NewReader(snapshot))
	if err != nil {
		return err
	}
	disk, err := store.Open(dir, false)
	if err != nil {
		return err
	}
	if err := errors.Join(disk.SetUint64([]byte(store.KeyTerm), term), disk.Close()); err != nil {
		return err
	}
	snaps, err := raft.NewFileSnapshotStore(dir, keptSnapshots, io.Discard)
	if err != nil {
		return err
	}
	only := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(nodeID), Address: raft.ServerAddress(address)}}}
	_, nowhere := raft.NewInmemTransport(raft.ServerAddress(address)) // only used to encode addresses
	defer nowhere.DisconnectAll()
	sink, err := snaps.Create(raft.SnapshotVersionMax, generation, term, only, 1, nowhere)
	if err != nil {
		return err
	}
	if err := fsm.CopySnapshot(sink, bytes.NewReader(snapshot), fsm.Target{NetworkID: view.NetworkID, Index: generation}); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
