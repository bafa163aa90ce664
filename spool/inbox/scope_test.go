package inbox

import (
	"crypto/sha256"
	"errors"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func isDelivered(err error) bool {
	_, is := errors.AsType[*spool.DeliveredError](err)
	return is
}

func TestEqualKeysOfDifferentScopes(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	scopes := []string{"", "token-a", "token-b"}
	for _, scope := range scopes {
		want(t, "id in the receipt", mustPut(t, in, spool.ScopedKey(scope, "1"), "a", "text").ID, "1")
	}
	mustClose(t, in)
	in = mustInbox(t, dir)
	for _, scope := range scopes {
		if _, err := put(in, arrival(spool.ScopedKey(scope, "1"), "a", "text"), "text"); !isDelivered(err) {
			t.Errorf("repeated in scope %q: %v", scope, err)
		}
	}
	_, err := in.Progress(spool.ScopedKey("token-c", "1"))
	wantErr(t, "progress in another scope", err, spool.ErrUnknown)
}

func TestItemIDHasNoScope(t *testing.T) {
	in := mustInbox(t, t.TempDir())
	mustPut(t, in, spool.ScopedKey("old-token", testID(1)), "a", "text")
	if _, err := put(in, arrival(spool.ScopedKey("new-token", testID(1)), "a", "text"), "text"); !isDelivered(err) {
		t.Errorf("repeated with another token: %v", err)
	}
}

func TestRowFromBeforeScopesMatchesEveryScope(t *testing.T) {
	in := mustInbox(t, t.TempDir())
	old := row{
		key: foreignKey("1"), name: "a", publishedAs: "a", size: 4, digest: sha256.Sum256([]byte("text")),
		expires: time.Now().Add(time.Hour), idempotencyKey: "1", ownerUnknown: true,
	}
	if _, err := in.ledger.Load().write(ledgerWrite{delivered: []row{old}}); err != nil {
		t.Fatal(err)
	}
	key := spool.ScopedKey("token", "1")
	if _, err := put(in, arrival(key, "a", "text"), "text"); !isDelivered(err) {
		t.Errorf("the same file: %v", err)
	}
	if p, err := in.Progress(key); err != nil || p.Receipt == nil {
		t.Errorf("progress: %+v, %v", p, err)
	}
	mustPut(t, in, key, "b", "another sender's file")
}
