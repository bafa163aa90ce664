package membership

import "errors"

var (
	// ErrClosed is returned by calls on a closed pool.
	ErrClosed = errors.New("membership is closed")
	// ErrAdvertise is returned by Open when it finds no address at which other nodes could reach
	// this node. Set Config.Advertise.
	ErrAdvertise = errors.New("no address to advertise")
	// ErrMeta is returned for metadata that is malformed or violates a rule of [Meta].
	ErrMeta = errors.New("bad metadata")
	// ErrFormat is returned for metadata in an unknown format, which means that the other node runs
	// a newer release. Upgrade this node.
	ErrFormat = errors.New("metadata of a newer program")
)

// Reasons to reject a node. Callers wrap them with details.
var (
	errOtherNetwork = errors.New("belongs to another network")
	errNewerStart   = errors.New("a newer start of the same node is known")
	errTwice        = errors.New("the node runs twice")
	errGossipName   = errors.New("its name in gossip and its metadata disagree")
)
