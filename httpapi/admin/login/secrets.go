package login

import (
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"sync"
	"time"
)

const (
	linkLifetime    = 5 * time.Minute // long enough to read a certificate warning or open an SSH tunnel
	sessionLifetime = 12 * time.Hour  // a working day
	maxLogins       = 1000            // unused links and sessions of one token, so that a reader cannot lock out an operator
)

// secretKind says what a secret of a login grants.
type secretKind int

const (
	linkSecret    secretKind = iota // starts one session
	sessionSecret                   // the page's requests
	cookieSecret                    // only the page's static files
)

// secretID identifies a secret by its hash, so that the time of a lookup reveals nothing about it.
type secretID struct {
	kind secretKind
	hash [sha256.Size]byte
}

func idOf(kind secretKind, secret string) secretID {
	return secretID{kind, sha256.Sum256([]byte(secret))}
}

// grant is what a login permits.
type grant struct {
	authorization string // the Authorization header of the request that created the link
	mayInvite     bool   // that request asked for the right to invite sites
}

// login is an unused link, or the session that it started.
type login struct {
	grant   grant
	token   string // the id of the token in the grant's header, which has many spellings
	expires time.Time
}

// logins holds the links and sessions of the web page. They exist only in memory, so a restart ends
// them. The zero value is ready to use. Safe for concurrent use.
type logins struct {
	mu      sync.Mutex
	secrets map[secretID]*login // a session has two secrets
}

// newLink returns the code of a new link. ok is false if the token has too many logins.
func (l *logins) newLink(g grant, token string) (code string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	count := 0
	maps.DeleteFunc(l.secrets, func(_ secretID, one *login) bool { return !now.Before(one.expires) })
	for id, one := range l.secrets {
		if id.kind != cookieSecret && one.token == token {
			count++
		}
	}
	if count >= maxLogins {
		return "", false
	}
	return l.addLocked(linkSecret, &login{g, token, now.Add(linkLifetime)}), true
}

// newSession returns the two secrets of a new session.
func (l *logins) newSession(g grant, token string) (secret, cookie string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	session := &login{g, token, time.Now().Add(sessionLifetime)}
	return l.addLocked(sessionSecret, session), l.addLocked(cookieSecret, session)
}

func (l *logins) addLocked(kind secretKind, one *login) string {
	if l.secrets == nil {
		l.secrets = map[secretID]*login{}
	}
	secret := rand.Text()
	l.secrets[idOf(kind, secret)] = one
	return secret
}

// find returns the grant that a secret stands for. ok is false if the secret is unknown
// or has expired.
func (l *logins) find(kind secretKind, secret string) (_ grant, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.secrets[idOf(kind, secret)].current()
}

// take is like find, and also ends the link or session.
func (l *logins) take(kind secretKind, secret string) (_ grant, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	found := l.secrets[idOf(kind, secret)]
	if found != nil {
		maps.DeleteFunc(l.secrets, func(_ secretID, one *login) bool { return one == found })
	}
	return found.current()
}

// current returns the login's grant, unless the login is nil or has expired.
func (l *login) current() (_ grant, ok bool) {
	if l == nil || !time.Now().Before(l.expires) {
		return grant{}, false
	}
	return l.grant, true
}
