package nodetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
)

// The ports of FreePort are divided into blocks. A process reserves a block by listening on the block's
// last port, so packages that are tested at the same time do not get the same port.
const (
	firstPort   = 4000
	blockSize   = 50
	blockCount  = 120
	maxReserved = 20 // blocks per process; the oldest reservation ends first
)

var ports = portBlocks{block: rand.IntN(blockCount)}

// FreePort returns an unused port that it has not returned recently, in this or another process. The
// port is below the ephemeral range, so the kernel does not assign it to another socket in the meantime.
func FreePort(t testing.TB) int {
	t.Helper()
	port, err := NextPort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// NextPort is FreePort for a caller that has no testing.TB.
func NextPort() (int, error) {
	for range 1000 {
		port, ok := ports.next()
		if !ok {
			continue
		}
		if ln, err := listen(port); err == nil {
			_ = ln.Close()
			return port, nil
		}
	}
	return 0, errors.New("no free port")
}

type portBlocks struct {
	mu       sync.Mutex
	block    int // the current block
	left     int // the number of ports that the current block has left
	reserved []net.Listener
}

// next returns the next port of the current block. It reports false if that block is used up and
// another process has reserved the following block.
func (p *portBlocks) next() (port int, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left == 0 {
		p.block = (p.block + 1) % blockCount
		ln, err := listen(p.lastPortLocked())
		if err != nil {
			return 0, false
		}
		p.reserved = append(p.reserved, ln)
		if len(p.reserved) > maxReserved {
			_ = p.reserved[0].Close()
			p.reserved = p.reserved[1:]
		}
		p.left = blockSize - 1
	}
	port = p.lastPortLocked() - p.left
	p.left--
	return port, true
}

func (p *portBlocks) lastPortLocked() int { return firstPort + (p.block+1)*blockSize - 1 }

func listen(port int) (net.Listener, error) {
	return net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
}
