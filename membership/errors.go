package membership

import "errors"

var (
	// ErrClosed is returned by calls on a closed pool.
	ErrClosed = errors.New("membership is closed")
	// ErrAdvertise is returned by Open when it finds no address at which other nodes could reach
	// this node. Set Config.Advertise.
	ErrAdvertise = errors.New("no address to advertise")
	// ErrMeta is returned for metadata that is malformed or violates a rule of [Meta].
	ErrMeta = errors.New("invalid metadata")
	// ErrFormat is returned for metadata in an unknown format, which means that the other node runs
	// a newer release. Upgrade this node.
	ErrFormat = errors.New("metadata from a newer release")
)

// Reasons to reject a node. Callers wrap them with details.
var (
	errOtherNetwork  = errors.New("belongs to another network")
	errSuperseded    = errors.New("a newer incarnation of the same node is alive")
	errDuplicateNode = errors.New("the same node is running twice")
	errGossipName    = errors.New("its gossip name does not match its metadata")
)
