package fsm

import (
	"cmp"
	"regexp"
	"slices"
	"sync"
	"time"
)

// Token is the network's record of a token. It omits the secret, which only the holder has.
type Token struct {
	ID        string   `json:"id"`
	Scopes    []string `json:"scopes"` // such as read or send:orders; 1 to 100
	MadeMS    int64    `json:"made_ms"`
	ExpiresMS int64    `json:"expires_ms"`
	By        string   `json:"by,omitempty"` // creator, for display; at most 200 bytes
	Revoked   bool     `json:"revoked,omitempty"`
}

// TokenPut records a token that a node has created, and drops the records of tokens that expired
// more than 30 days ago and are not being renewed. It returns ErrInvalid if the token has expired at the command's time, and
// ErrTaken if the id is in use.
type TokenPut struct {
	Token Token `json:"token"`
}

// TokenRevoke makes all nodes reject a token. It returns ErrNotFound if the token has no record.
type TokenRevoke struct {
	ID string `json:"id"`
}

func (TokenPut) kind() Kind    { return KindTokenPut }
func (TokenRevoke) kind() Kind { return KindTokenRevoke }

// Feature levels. A level stands for the commands and snapshot records that a release understands.
//
// Each node gossips the highest level that it supports. A node stops if it receives a command or
// snapshot of a higher level, so neither may be sent until all raft servers support that level.
const (
	LevelTokens          = 2  // supports tokens
	LevelCollectorTokens = 3  // records which token registered a collector
	LevelHandover        = 4  // supports CollectorReplace and View.MinLevel
	LevelFleet           = 5  // supports tunnels
	LevelGrants          = 6  // supports GrantPut and Table.Grants
	LevelApprovals       = 7  // supports ApprovalPut and Grant.Approvals
	LevelDecisions       = 8  // supports Grant.Decisions
	LevelSendOptions     = 9  // supports Grant.SendOptions
	LevelWork            = 10 // supports ScopeWork; no command or snapshot needs it
	LevelStated          = 11 // is stated in a site's report too
	LevelDevices         = 11 // supports DevicePut, Grant.Device and reserved collectors

	// LevelOldest is the level of the oldest release that may be in the network.
	LevelOldest = LevelWork
	// LevelCurrent is the level of this program.
	LevelCurrent = LevelStated
)

// Level returns the feature level required to apply the command.
func (c Command) Level() int {
	switch b := c.Body.(type) {
	case TokenPut, TokenRevoke:
		return LevelTokens
	case CollectorReplace:
		return LevelHandover
	case GrantPut:
		if slices.ContainsFunc(b.Grants, func(g Grant) bool { return len(g.SendOptions) > 0 }) {
			return LevelSendOptions
		}
		if slices.ContainsFunc(b.Grants, func(g Grant) bool { return len(g.Decisions) > 0 }) {
			return LevelDecisions
		}
		return LevelGrants
	case ApprovalPut:
		return LevelApprovals
	case DevicePut:
		return LevelDevices
	case CollectorPut:
		if b.Token != "" {
			return LevelCollectorTokens
		}
	}
	return 0
}

// Level returns the feature level required to restore the state.
//
// The level must never fall, because the log still holds the commands that raised it, and a server
// that joins later replays them. It is nevertheless safe to derive LevelTokens from Tokens: old
// token records are dropped only when a new record is added, so Tokens never becomes empty again.
func (v View) Level() int {
	switch {
	case v.MinLevel > 0:
		return v.MinLevel
	case v.ByToken:
		return LevelCollectorTokens
	case len(v.Tokens) > 0:
		return LevelTokens
	}
	return 0
}

const (
	tokenRetention  = 30 * 24 * time.Hour // how long a record is kept after the token expires
	maxScopes       = 100
	maxCreatorBytes = 200 // bytes
)

var scopeForm = sync.OnceValue(func() *regexp.Regexp { // compiled on first use, to keep the start of a command short
	return regexp.MustCompile(`^[a-z]{1,20}(:(\*|[A-Za-z0-9][A-Za-z0-9._:-]{0,99}))?$`)
})

// Check validates a token as TokenPut would at the given time.
func (t Token) Check(at time.Time) error {
	if t.ExpiresMS <= at.UnixMilli() {
		return fail(ErrInvalid, "the token would end at %s, and it is %s: if that is wrong, set the clocks of the nodes",
			time.UnixMilli(t.ExpiresMS).UTC().Format(time.RFC3339), at.UTC().Format(time.RFC3339))
	}
	return t.check()
}

func (t Token) check() error {
	if err := CheckIdent(t.ID); err != nil {
		return fail(ErrInvalid, "token id %v", err)
	}
	if len(t.Scopes) == 0 || len(t.Scopes) > maxScopes {
		return fail(ErrInvalid, "%d scopes, want 1 to %d", len(t.Scopes), maxScopes)
	}
	for _, scope := range t.Scopes {
		if !scopeForm().MatchString(scope) {
			return fail(ErrInvalid, "scope %.100q", scope)
		}
	}
	if len(t.By) > maxCreatorBytes {
		return fail(ErrInvalid, "maker of %d bytes, want at most %d", len(t.By), maxCreatorBytes)
	}
	return nil
}

// HasToken reports whether there is a record of a token.
func (v View) HasToken(id string) bool {
	_, found := slices.BinarySearchFunc(v.Tokens, id, tokenByID)
	return found
}

func tokenByID(t Token, id string) int { return cmp.Compare(t.ID, id) }

func (s *state) tokenPut(index uint64, at time.Time, b TokenPut) (Result, error) {
	if err := b.Token.Check(at); err != nil {
		return Result{}, err
	}
	if _, found := slices.BinarySearchFunc(s.tokens, b.Token.ID, tokenByID); found {
		return Result{}, fail(ErrTaken, "there is a token %s already", b.Token.ID)
	}
	cutoff := at.Add(-tokenRetention).UnixMilli()
	next := make([]Token, 0, len(s.tokens)+1)
	for _, t := range s.tokens {
		if t.ExpiresMS >= cutoff || s.isRenewing(t) {
			next = append(next, t)
		} else if t.Revoked {
			s.tableIndex = index // the id leaves Table.Revoked
		}
	}
	b.Token.Revoked = false
	i, _ := slices.BinarySearchFunc(next, b.Token.ID, tokenByID)
	s.tokens = slices.Insert(next, i, b.Token)
	s.dropUnrecordedGrants(index)
	return Result{Changed: true}, nil
}

func (s *state) tokenRevoke(index uint64, at time.Time, b TokenRevoke) (Result, error) {
	i, found := slices.BinarySearchFunc(s.tokens, b.ID, tokenByID)
	if !found {
		return Result{}, fail(ErrNotFound, "there is no record of a token %.100q", b.ID)
	}
	if s.tokens[i].Revoked {
		return Result{}, nil
	}
	s.tokens = slices.Clone(s.tokens)
	grant, _ := findGrant(s.grants, b.ID)
	// the record must outlast all renewed tokens
	s.tokens[i].Revoked = true
	s.tokens[i].ExpiresMS = grant.lastExpiry(s.tokens[i], at)
	s.tableIndex = index
	return Result{Changed: true}, nil
}

// keepTokens merges tokens into a snapshot's tokens. A token revoked in either set stays revoked.
func (s *state) keepTokens(tokens []Token) {
	s.tokens = slices.Clone(s.tokens)
	for _, t := range tokens {
		i, found := slices.BinarySearchFunc(s.tokens, t.ID, tokenByID)
		if !found {
			s.tokens = slices.Insert(s.tokens, i, t)
		}
		s.tokens[i].Revoked = s.tokens[i].Revoked || t.Revoked
		s.tokens[i].ExpiresMS = max(s.tokens[i].ExpiresMS, t.ExpiresMS)
	}
}

// revoked returns the sorted ids of the revoked tokens, or nil if there are none.
func revoked(tokens []Token) (ids []string) {
	for _, t := range tokens {
		if t.Revoked {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// CheckRevoked validates a list of revoked token ids from a file or another node.
func CheckRevoked(ids []string) error {
	for i, id := range ids {
		if err := CheckIdent(id); err != nil {
			return fail(ErrInvalid, "revoked token %v", err)
		}
		if i > 0 && ids[i-1] >= id {
			return fail(ErrInvalid, "revoked token %s is out of order after %s", id, ids[i-1])
		}
	}
	return nil
}
