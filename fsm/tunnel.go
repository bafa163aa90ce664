package fsm

import "strings"

// tunnelDomain ends the address of a node that is reached through a tunnel. RFC 6761 reserves
// .invalid, so a release without tunnels cannot resolve the address, and its files wait.
const tunnelDomain = ".tunnel.invalid"

// TunnelHost returns the address of the collectors of a client node that receives through a tunnel.
// The address is unique although many sites have the same private IP address. The ports at this
// address only tell the node's collectors apart.
func TunnelHost(node string) string { return node + tunnelDomain }

// TunnelNode is the inverse of TunnelHost. ok is false for any other address.
func TunnelNode(host string) (node string, ok bool) {
	return strings.CutSuffix(normalizeHost(host), tunnelDomain)
}

// Tunneled reports whether the collector is reached through a tunnel.
func (c Collector) Tunneled() bool {
	_, ok := TunnelNode(c.Address)
	return ok
}
