package node

import (
	"context"
	"io"

	"github.com/bucket-relay/bucket-relay/node/network/offline"
)

// These types have moved to package offline. The aliases keep the released API.
type (
	RecoverConfig     = offline.RecoverConfig
	Recovery          = offline.Recovery
	RecoveryServer    = offline.RecoveryServer
	SnapshotInfo      = offline.SnapshotInfo
	SnapshotCluster   = offline.SnapshotCluster
	SnapshotCollector = offline.SnapshotCollector
	SnapshotNode      = offline.SnapshotNode
	SnapshotToken     = offline.SnapshotToken
	Unpacked          = offline.Unpacked
)

// ErrOthersAnswer is [offline.ErrOthersAnswer].
var ErrOthersAnswer = offline.ErrOthersAnswer

// Recover calls [offline.Recover].
func Recover(ctx context.Context, cfg RecoverConfig) (Recovery, error) {
	return offline.Recover(ctx, cfg)
}

// InspectSnapshot calls [offline.InspectSnapshot].
func InspectSnapshot(r io.Reader) (SnapshotInfo, error) { return offline.InspectSnapshot(r) }

// UnpackOutbox calls [offline.UnpackOutbox].
func UnpackOutbox(ctx context.Context, dir string) (Unpacked, error) {
	return offline.UnpackOutbox(ctx, dir)
}
