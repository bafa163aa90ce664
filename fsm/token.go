package fsm

import (
	"cmp"
	"regexp"
	"slices"
	"time"
)

// Token is what the network keeps of a token: all but its text, which only its holder has.
type Token struct {
	ID        string   `json:"id"`
	Scopes    []string `json:"scopes"` // such as read or send:orders; 1 to 100
	MadeMS    int64    `json:"made_ms"`
	ExpiresMS int64    `json:"expires_ms"`
	By        string   `json:"by,omitempty"` // who made it, for people; at most 200 bytes
	Revoked   bool     `json:"revoked,omitempty"`
}

// TokenPut notes a token that a node has made, and drops the records of those that ended more
// than 30 days ago. ErrInvalid for one that is over at the command's time, ErrTaken when another
// one has its id.
type TokenPut struct {
	Token Token `json:"token"`
}

// TokenRevoke has all nodes refuse a token from now on. ErrNotFound when there is no record of it.
type TokenRevoke struct {
	ID string `json:"id"`
}

func (TokenPut) kind() Kind    { return KindTokenPut }
func (TokenRevoke) kind() Kind { return KindTokenRevoke }

// The levels of programs. Each node gossips its own. A program that gets a command or a snapshot
// of a higher level stops, so nobody may send one before all have a program that knows it.
const (
	LevelTokens          = 2 // knows tokens
	LevelCollectorTokens = 3 // knows with which token a collector was registered
	LevelHandover        = 4 // knows CollectorReplace and View.MinLevel
)

// Level is what a program has to understand to apply the command; 0: every program does.
func (c Command) Level() int {
	switch b := c.Body.(type) {
	case TokenPut, TokenRevoke:
		return LevelTokens
	case CollectorReplace:
		return LevelHandover
	case CollectorPut:
		if b.Token != "" {
			return LevelCollectorTokens
		}
	}
	return 0
}

// Level is what a program has to understand to take over the state; 0: every program does. It
// stays up once it has risen, as the log still has the commands: only a new token drops old ones.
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
	keepToken = 30 * 24 * time.Hour // for which a record stays after the token's end
	maxScopes = 100
	maxBy     = 200 // bytes
)

var scopeForm = regexp.MustCompile(`^[a-z]{1,20}(:(\*|[A-Za-z0-9][A-Za-z0-9._:-]{0,99}))?$`)

// Check judges a token that is put at a time, as TokenPut does.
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
		if !scopeForm.MatchString(scope) {
			return fail(ErrInvalid, "scope %.100q", scope)
		}
	}
	if len(t.By) > maxBy {
		return fail(ErrInvalid, "maker of %d bytes, want at most %d", len(t.By), maxBy)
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
	over := at.Add(-keepToken).UnixMilli()
	next := make([]Token, 0, len(s.tokens)+1)
	for _, t := range s.tokens {
		if t.ExpiresMS >= over {
			next = append(next, t)
		} else if t.Revoked {
			s.tableIndex = index // which lists it no more
		}
	}
	b.Token.Revoked = false
	i, _ := slices.BinarySearchFunc(next, b.Token.ID, tokenByID)
	s.tokens = slices.Insert(next, i, b.Token)
	return Result{Changed: true}, nil
}

func (s *state) tokenRevoke(index uint64, b TokenRevoke) (Result, error) {
	i, found := slices.BinarySearchFunc(s.tokens, b.ID, tokenByID)
	if !found {
		return Result{}, fail(ErrNotFound, "there is no record of a token %.100q", b.ID)
	}
	if s.tokens[i].Revoked {
		return Result{}, nil
	}
	s.tokens = slices.Clone(s.tokens)
	s.tokens[i].Revoked = true
	s.tableIndex = index
	return Result{Changed: true}, nil
}

// keepTokens adds tokens to those of a snapshot. One that either knows as revoked stays so.
func (s *state) keepTokens(tokens []Token) {
	s.tokens = slices.Clone(s.tokens)
	for _, t := range tokens {
		i, found := slices.BinarySearchFunc(s.tokens, t.ID, tokenByID)
		if !found {
			s.tokens = slices.Insert(s.tokens, i, t)
		}
		s.tokens[i].Revoked = s.tokens[i].Revoked || t.Revoked
	}
}

// revoked are the ids of the tokens that are refused, sorted; nil when there are none.
func revoked(tokens []Token) (ids []string) {
	for _, t := range tokens {
		if t.Revoked {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// CheckRevoked judges a list of revoked tokens that comes from a file or another node.
func CheckRevoked(ids []string) error {
	for i, id := range ids {
		if err := CheckIdent(id); err != nil {
			return fail(ErrInvalid, "revoked token %v", err)
		}
		if i > 0 && ids[i-1] >= id {
			return fail(ErrInvalid, "revoked token %s stands behind %s", id, ids[i-1])
		}
	}
	return nil
}
