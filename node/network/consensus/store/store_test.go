package store

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// recordingDisk lists the writes of terms and votes.
type recordingDisk struct {
	*raft.InmemStore
	writes []string
}

func (d *recordingDisk) Probe() error { return nil }
func (d *recordingDisk) Close() error { return nil }

func (d *recordingDisk) Set(key, value []byte) error {
	d.writes = append(d.writes, fmt.Sprintf("%s=%s", key, value))
	return d.InmemStore.Set(key, value)
}

func (d *recordingDisk) SetUint64(key []byte, value uint64) error {
	d.writes = append(d.writes, fmt.Sprintf("%s=%d", key, value))
	return d.InmemStore.SetUint64(key, value)
}

// The test uses the real raft, so it also fails if a new version stores its votes in another way.
func TestTermOfAVoteIsStoredLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &recordingDisk{InmemStore: raft.NewInmemStore()}
		s := New(disk, func(bool) {}, func(err error) { t.Error(err) })
		cfg := raft.DefaultConfig()
		cfg.LocalID = "a"
		cfg.LogOutput = io.Discard
		address, transport := raft.NewInmemTransport("a:1")
		snapshots := raft.NewInmemSnapshotStore()
		alone := raft.Configuration{Servers: []raft.Server{{ID: cfg.LocalID, Address: address}}}
		if err := raft.BootstrapCluster(cfg, s, s, snapshots, transport, alone); err != nil {
			t.Fatal(err)
		}
		r, err := raft.NewRaft(cfg, &raft.MockFSM{}, s, s, snapshots, transport)
		if err != nil {
			t.Fatal(err)
		}
		<-r.LeaderCh()
		if err := r.Shutdown().Error(); err != nil {
			t.Fatal(err)
		}

		want := []string{"CurrentTerm=1", "CurrentTerm=2", "LastVoteCand=a:1", "LastVoteTerm=2"}
		if !slices.Equal(disk.writes, want) {
			t.Errorf("the writes are %q, want %q", disk.writes, want)
		}
	})
}

func TestSlowSyncIgnoresStallsAndJitter(t *testing.T) {
	var s Store
	for i, step := range []struct{ sync, want time.Duration }{ // in milliseconds
		{2000, 0}, {5, 0}, {200, 0}, {210, 0}, {220, 200}, {170, 200}, {400, 200}, {400, 200}, {400, 400}, {50, 50}, {45, 50}, {5, 0},
	} {
		s.speed.record(step.sync * time.Millisecond)
		if got, want := s.SlowSync(), step.want*time.Millisecond; got != want {
			t.Errorf("step %d: got %s, want %s", i, got, want)
		}
	}
}
