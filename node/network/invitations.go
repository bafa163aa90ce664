package network

import (
	"context"
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// invitationPause is the shortest time between two passes of invitationLoop, each of which reads the whole table.
	invitationPause = time.Second
	// invitationInterval is the longest time between two passes. An upgrade of the last member does not change the table.
	invitationInterval = time.Minute
)

// LastDevice implements access.Member.
func (m *Member) LastDevice(token string) string {
	return m.sites.LastDevices(m.tables.current())[token]
}

// IsConnected implements access.Member.
func (m *Member) IsConnected(node string) bool { return m.sites.IsConnected(node) }

// invitationLoop keeps the table consistent with the invitations of sites while this member is the leader, until ctx ends.
func (m *Member) invitationLoop(ctx context.Context) {
	for ctx.Err() == nil {
		table, changed := m.tables.get()
		role := m.peer.Changed()
		isLeader := m.peer.Status().Role == consensus.RoleLeader
		var again <-chan time.Time
		if isLeader && len(table.Grants) > 0 {
			again = time.After(invitationInterval)
			if err := m.followInvitations(ctx); err != nil {
				m.log.Debug("cannot update the records of invitations yet", "err", err)
				again = time.After(invitationPause)
			}
			await.Sleep(ctx, invitationPause)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-role:
		case <-again:
		}
	}
}

func (m *Member) followInvitations(ctx context.Context) error {
	if err := m.CheckLevel(fsm.LevelDevices); err != nil {
		return err
	}
	if err := m.peer.Confirm(ctx); err != nil { // a new leader may still be applying the log
		return err
	}
	table := m.View().Table
	return errors.Join(m.endReservations(ctx, table), m.sites.RecordDevices(ctx, access.NewRecords(m), table))
}
