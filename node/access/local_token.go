package access

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// siteLocalToken is the secret with which a command proves that it can read a site's data directory. A site has no
// network key to sign a token with, so the secret is random.
//
// The secret travels unencrypted, and another user may listen on the site's port while the site is stopped. Each start
// therefore replaces the secret.
type siteLocalToken struct {
	path     string
	file     *datadir.File
	current  string
	previous string // valid only while a full disk keeps it in the file
}

// openSiteLocalToken writes a new secret to the data directory.
func openSiteLocalToken(cfg Config) (*siteLocalToken, error) {
	path := filepath.Join(cfg.DataDir, datadir.LocalTokenFile)
	previous, _ := os.ReadFile(path) // it is missing at the first start
	t := &siteLocalToken{path: path, file: datadir.NewSecretFile(path), current: rand.Text(), previous: strings.TrimSpace(string(previous))}
	return t, cfg.Identity.Backlog().Write(t.file, []byte(t.current+"\n"))
}

// isIn reports whether a request has the secret.
func (t *siteLocalToken) isIn(r *http.Request) bool {
	text, found := strings.CutPrefix(r.Header.Get("Authorization"), httpapi.LocalScheme)
	if !found {
		text = tokenOf(r)
	}
	equals := func(secret string) bool {
		return secret != "" && subtle.ConstantTimeCompare([]byte(text), []byte(secret)) == 1
	}
	return equals(t.current) || (equals(t.previous) && !t.file.Written())
}
