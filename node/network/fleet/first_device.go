package fleet

import (
	"net/http"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// catchUpTime is how long a member that has just found its leader waits for the records of the other members.
const catchUpTime = 3 * time.Second

// serveFirstDevice lets a site with an empty data directory distinguish its first start from a loss of that directory.
func (a Admin) serveFirstDevice(w http.ResponseWriter, r *admin.Request) error {
	if err := a.Member.Confirm(r.Context()); err != nil {
		return err
	}
	caller := r.Caller()
	table, _ := a.Sites.cfg.Table()
	// A network that does not know the token has lost its records, and possibly an earlier device with them.
	if _, isKnown := table.Grant(caller.Token); !isKnown || caller.Site == "" {
		return admin.WriteJSON(w, httpapi.FirstDevice{})
	}
	isFirst, err := a.Sites.book.isOnlyDevice(r.PathValue("site"), caller.Site)
	if err != nil {
		return err
	}
	return admin.WriteJSON(w, httpapi.FirstDevice{First: isFirst})
}

// isOnlyDevice reports whether a node is the only device that a site has had, including removed devices. It fails until
// the book has recorded the node, because the site's next device must find that record.
func (b *Book) isOnlyDevice(node, site string) (bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, e := range b.entries {
		hasName := strings.EqualFold(e.TokenName, site) || strings.EqualFold(e.RemovedName, site)
		if hasName && id != node {
			return false, nil
		}
	}
	if own := b.entries[node]; own == nil || own.TokenName != site {
		return false, httpapi.Problemf(httpapi.ErrConflict, "member %s has no report from this machine yet", b.server)
	}
	if b.epoch == "" || time.Since(b.epochBegan) < catchUpTime+b.slack {
		return false, httpapi.Problemf(httpapi.ErrConflict, "member %s is still collecting the records of the sites", b.server)
	}
	return true, nil
}
