package dial

import (
	"sync"
	"time"
)

const (
	// minKeepAlive is the shortest interval that a KeepAlive chooses.
	minKeepAlive = 15 * time.Second
	// maxDrops is the number of consecutive drops that shorten the interval. A single drop may be a restart
	// of the server.
	maxDrops = 2
	// shortenedFor is how long a shortened interval lasts.
	shortenedFor = 6 * time.Hour
)

// KeepAlive learns how long the connections of a node may stay idle. A proxy or a NAT that drops them
// sooner would otherwise cost a TLS handshake each time, and leave the node unreachable in between. The
// zero value is ready to use. It is safe for concurrent use.
type KeepAlive struct {
	mu        sync.Mutex
	drops     map[string]int // consecutive drops, by user
	shortened time.Duration
	until     time.Time // when the shortened interval ends
}

// Interval returns how long a connection should stay idle, which is at most wanted.
func (k *KeepAlive) Interval(wanted time.Duration) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Now().Before(k.until) {
		return min(wanted, k.shortened)
	}
	return wanted
}

// Record records whether a connection has survived being idle for the given time. user names the loop that
// keeps such a connection open. Two drops in a row for one user halve the interval for all users.
// Drops are counted by user, because a lost link drops all connections at once.
func (k *KeepAlive) Record(user string, idle time.Duration, survived bool) {
	if idle <= minKeepAlive {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if survived {
		delete(k.drops, user)
		return
	}
	if k.drops == nil {
		k.drops = map[string]int{}
	}
	k.drops[user]++
	if k.drops[user] >= maxDrops {
		clear(k.drops)
		k.shortened = max(minKeepAlive, (idle / 2).Truncate(time.Second))
		k.until = time.Now().Add(shortenedFor)
	}
}
