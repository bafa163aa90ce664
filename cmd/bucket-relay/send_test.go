package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The admin API of a client node is not encrypted, although the node has a token.
func TestSendWithATokenAtAClientNodeSuggestsHTTP(t *testing.T) {
	node := httptest.NewServer(http.NotFoundHandler())
	defer node.Close()
	now, file, addr := time.Now(), filepath.Join(t.TempDir(), "token"), node.Listener.Addr().String()
	token := keyring.Token{Scopes: []string{"send:c"}, Made: now, Expires: now.Add(time.Hour)}
	nodetest.MustWrite(t, file, keyring.NewRing(keyring.NewKey(now)).Sign(&token, keyring.KeyID{}))
	t.Setenv(credentials.TokenVar, file)
	runLocal(t, "send", "--addr", addr, "--to", "c", file).
		checkStderr(t, "does not use encryption; for a site or a network without a network key, use --addr http://"+addr)
}
