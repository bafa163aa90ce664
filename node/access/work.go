package access

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// checkWork validates a request for a token that workers share.
func checkWork(req httpapi.TokenRequest) error {
	if !slices.Contains(req.Scopes, fsm.ScopeWork) {
		return nil
	}
	pools := directoriesIn(req.Scopes, keyring.ScopeCollect)
	outboxes := directoriesIn(req.Scopes, keyring.ScopeSend)
	hasOtherScopes := len(req.Scopes) != 1+len(pools)+len(outboxes)
	switch {
	case req.Site == "" || len(req.Site) > fsm.MaxWorkInvitationBytes:
		return httpapi.Problemf(httpapi.ErrInvalid, "an invitation for workers needs a name of 1 to %d characters", fsm.MaxWorkInvitationBytes)
	case len(pools) != 1 || len(outboxes) > 1 || hasOtherScopes:
		return httpapi.Problemf(httpapi.ErrInvalid, "workers take jobs from one cluster, and send results to at most one")
	case slices.Equal(pools, outboxes):
		return httpapi.Problemf(httpapi.ErrInvalid, "the results would be new jobs for %s; send them to another cluster", pools[0])
	case !slices.Contains(req.Options[pools[0]], config.OptionWorker):
		return httpapi.Problemf(httpapi.ErrInvalid, "the inbox for %s needs the option %s", pools[0], config.OptionWorker)
	case req.Renew:
		return httpapi.Problemf(httpapi.ErrInvalid, "an invitation for workers cannot renew itself, because a new worker starts from its text")
	}
	return nil
}

// PrepareNodeID returns the id that a site will have with a data directory. It stores a key pair there if there is none.
func PrepareNodeID(dataDir string) (string, error) {
	path := filepath.Join(dataDir, datadir.ClientFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		key := keyring.NewClientKey()
		raw, _ := json.Marshal(clientFile{Key: key.Secret()}) // bytes always encode
		return key.ID(), datadir.WriteSecret(path, string(raw))
	}
	if err != nil {
		return "", err
	}
	var saved clientFile
	if err := json.Unmarshal(raw, &saved); err != nil {
		return "", err
	}
	key, err := keyring.ParseClientKey(saved.Key)
	if err != nil {
		return "", err
	}
	return key.ID(), nil
}
