package backup

import (
	"context"
	"net"
	"sync"
)

// AwaitSurvivor listens on the saved member's raft and gossip addresses until ctx ends, and returns the first host
// that connects, or "". Running members keep dialing a lost member, so this also finds members that joined after the
// backup. It skips an address that this machine cannot listen on.
func (m Manifest) AwaitSurvivor(ctx context.Context) (host string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	var wg sync.WaitGroup
	for _, address := range m.Listen {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
		if err != nil {
			continue // the node reports it when it starts
		}
		wg.Go(func() {
			<-ctx.Done()
			_ = listener.Close() // ends Accept
		})
		wg.Go(func() {
			if conn, err := listener.Accept(); err == nil {
				first.Do(func() { host, _, _ = net.SplitHostPort(conn.RemoteAddr().String()) })
				_ = conn.Close() // nothing was sent
				cancel()
			}
		})
	}
	wg.Wait()
	return host
}
