package fsm

import "slices"

// Device is the one node that may use the token of a site. The zero value means that no node has used it yet.
type Device struct {
	Node string `json:"node"` // the node id
	// Fingerprint identifies the node's machine after a loss of the data directory, which changes the node id. It is empty
	// until the node has stated it.
	Fingerprint string `json:"fingerprint,omitempty"`
}

// DevicePut sets the device of a grant, and leaves the grant's revision unchanged. An empty fingerprint keeps the
// fingerprint of the same node.
//
// It returns ErrNotFound if the token has no grant, and ErrTaken if the grant's device is neither Previous nor the new
// device. The command needs [LevelDevices].
type DevicePut struct {
	Token    string `json:"token"`
	Device   Device `json:"device"`
	Previous string `json:"previous,omitempty"` // node id; empty for the first device
}

func (DevicePut) kind() Kind { return KindDevicePut }

// Excludes reports whether a grant belongs to another device than a node.
func (g Grant) Excludes(node string) bool { return g.Device.Node != "" && g.Device.Node != node }

func (d Device) check(token string) error {
	hasValidFingerprint := d.Fingerprint == "" || CheckIdent(d.Fingerprint) == nil
	if CheckIdent(d.Node) != nil || !hasValidFingerprint {
		return fail(ErrInvalid, "grant %.100q has an invalid device", token)
	}
	return nil
}

func (s *state) devicePut(index uint64, b DevicePut) (Result, error) {
	if err := b.Device.check(b.Token); err != nil {
		return Result{}, err
	}
	i, found := slices.BinarySearchFunc(s.grants, b.Token, grantByToken)
	if !found {
		return Result{}, fail(ErrNotFound, "token %.100q has no grant", b.Token)
	}
	old := s.grants[i].Device
	isSameNode := old.Node == b.Device.Node
	if !isSameNode && old.Node != b.Previous {
		return Result{}, fail(ErrTaken, "another machine has used the token of site %s at the same time", s.grants[i].Site)
	}
	if old == b.Device || (isSameNode && b.Device.Fingerprint == "") {
		return Result{}, nil
	}
	s.grants = slices.Clone(s.grants)
	s.grants[i].Device = b.Device
	s.tableIndex = index
	return Result{Changed: true}, nil
}
