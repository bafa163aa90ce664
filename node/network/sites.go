package network

import "github.com/bucket-relay/bucket-relay/httpapi"

// Sites returns the client nodes that this member knows, sorted by name, without blocking. It returns
// nil on other kinds of nodes.
func (n *Network) Sites() []httpapi.Site { return nil }
