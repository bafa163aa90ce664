package consensus

import "context"

// FormAlone bootstraps a network with this node as its only voter, regardless of Config.Expect. It fails if the node
// has a network or sees another member. It does not wait for the election.
func (p *Peer) FormAlone(ctx context.Context) error { return p.bootstrapper.FormAlone(ctx) }
