package access

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// localUser is the owner of the other end of a connection, as the kernel has reported it.
type localUser struct {
	uid int
	err error // why the owner is unknown
}

func userOf(uid int, err error) localUser { return localUser{uid, err} }

// check returns nil for the node's own user and for root, who can read the node's files anyway.
func (u localUser) check() error {
	switch {
	case u.err != nil:
		return u.err
	case u.uid != 0 && u.uid != os.Geteuid():
		return fmt.Errorf("the connection belongs to the user with the id %d", u.uid)
	}
	return nil
}

// maxLoggedRejections limits the causes that a rejectionLog remembers. It logs no further ones.
const maxLoggedRejections = 100

// rejectionLog counts rejections, and lets each cause be logged once. The zero value is ready to use. Safe for concurrent use.
type rejectionLog struct {
	count atomic.Uint64

	mu     sync.Mutex
	logged map[string]bool
}

// add counts a rejection, and reports whether the caller should log it.
func (l *rejectionLog) add(cause string) (isNew bool) {
	l.count.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logged[cause] || len(l.logged) >= maxLoggedRejections {
		return false
	}
	if l.logged == nil {
		l.logged = map[string]bool{}
	}
	l.logged[cause] = true
	return true
}

// recordUser records the rejection of a local user.
func (l *rejectionLog) recordUser(log *slog.Logger, reason error, remedy string, attrs ...any) {
	if l.add(reason.Error()) {
		log.Warn("local user rejected; this node serves only its own user and root", append(attrs, "err", reason, "remedy", remedy)...)
	}
}

// LocalRejections counts the requests and connections of other local users that the node has rejected.
func (c *Control) LocalRejections() uint64 { return c.rejections.count.Load() }

const remedyOwnUser = "run all members as one user, or set network.key_file or `insecure: true` on all of them"

// ToMembers returns the machine for raft and gossip. Without a network key, its TCP connections lead only to the node's
// own user and root. It also checks the connections that it opens, because any user can announce a member in a gossip
// packet, or listen on the port of a stopped member.
func (c *Control) ToMembers() *dial.Machine {
	if !c.isKeyless() {
		return c.cfg.Machine
	}
	return dial.NewMachine(&ownUserStack{Stack: c.cfg.Machine.Stack(), log: c.log, rejections: &c.rejections})
}

type ownUserStack struct {
	dial.Stack
	log        *slog.Logger
	rejections *rejectionLog
}

// Dial implements [dial.Stack].
func (s *ownUserStack) Dial(ctx context.Context, address string, keepAlive time.Duration) (net.Conn, error) {
	conn, err := s.Stack.Dial(ctx, address, keepAlive)
	if err != nil {
		return nil, err
	}
	if err := userOf(s.ServerUser(conn)).check(); err != nil {
		_ = conn.Close() // nothing was written
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: conn.RemoteAddr(), Err: fmt.Errorf("%w; %s", err, remedyOwnUser)}
	}
	return conn, nil
}

// Listen implements [dial.Stack].
func (s *ownUserStack) Listen(ctx context.Context, address string, keepAlive time.Duration) (net.Listener, error) {
	ln, err := s.Stack.Listen(ctx, address, keepAlive)
	if err != nil {
		return nil, err
	}
	return ownUserListener{ln, s}, nil
}

type ownUserListener struct {
	net.Listener
	stack *ownUserStack
}

// Accept returns the next connection of the node's own user or root, and closes all others.
func (l ownUserListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		user := userOf(l.stack.ClientUser(conn))
		err = user.check()
		if err == nil {
			return conn, nil
		}
		// A port check or a canceled attempt leaves no owner. A member that cannot tell reports that when it dials.
		if user.err == nil {
			l.stack.rejections.recordUser(l.stack.log, err, remedyOwnUser, "local", conn.LocalAddr().String())
		}
		_ = conn.Close() // nothing was read
	}
}
