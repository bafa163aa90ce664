package access

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
)

// fixedUser is a stack whose connections all belong to one user.
type fixedUser struct {
	dial.Stack
	uid, lookups int
}

func (s *fixedUser) ClientUser(net.Conn) (int, error) {
	s.lookups++
	return s.uid, nil
}

func TestKeylessNodeLooksUpAUserOncePerConnection(t *testing.T) {
	t.Parallel()
	for uid, isTrusted := range map[int]bool{0: true, 4711: false} {
		stack := &fixedUser{uid: uid}
		c, err := Open(Config{Identity: new(datadir.Keeper), DataDir: t.TempDir(), Machine: dial.NewMachine(stack), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		connection := withPeer(t.Context(), nil)
		for range 3 {
			r := httptest.NewRequestWithContext(connection, http.MethodGet, "/v1/status", nil)
			for what, got := range map[string]bool{
				"may read":         c.Authorize(r, httpapi.RightRead, "") == nil,
				"may state runs":   c.MayCollect(r, "pool"),
				"may state a name": c.Sender(r).Proof == spool.ProofUnavailable,
			} {
				if got != isTrusted {
					t.Errorf("user %d %s: %v", uid, what, got)
				}
			}
		}
		if stack.lookups != 1 {
			t.Errorf("%d lookups for user %d", stack.lookups, uid)
		}
	}
}

func TestHintNamesSudoOnlyForRootAndTheService(t *testing.T) {
	t.Parallel()
	for user, want := range map[string]string{"root": "with sudo", "bucket-relay": "with sudo", "alice": "as the user alice"} {
		if got := asUser(user); got != want {
			t.Errorf("a node of %s says %q, want %q", user, got, want)
		}
	}
}
