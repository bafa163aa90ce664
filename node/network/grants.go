package network

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// CheckGrantLevel returns ErrOutdated while a member is too old for the rights of sites. That includes members
// outside raft, because they would accept a withdrawn right.
func (n *Network) CheckGrantLevel() error {
	m, err := n.asMember()
	if err != nil {
		return err
	}
	old := m.peer.Outdated(fsm.LevelGrants)
	for _, one := range m.pool.Members() {
		if one.Reachable() && one.Level < fsm.LevelGrants {
			old = append(old, one.Name)
		}
	}
	if len(old) > 0 {
		return fmt.Errorf("%w: first upgrade %s", httpapi.ErrOutdated, strings.Join(slices.Compact(slices.Sorted(slices.Values(old))), ", "))
	}
	return nil
}

// maxGrantBytes keeps a list of grants within the limit for the body of a request to the leader.
const maxGrantBytes = 256 << 10

// PutGrants stores grants, which must be sorted by token id, in the replicated state. A long list takes several
// commands, so some grants may have been stored after an error.
func (n *Network) PutGrants(ctx context.Context, grants []fsm.Grant) error {
	for len(grants) > 0 {
		count, size := 0, 0
		for _, g := range grants {
			raw, _ := json.Marshal(g) // strings and numbers always encode
			if size += len(raw) + 1; size > maxGrantBytes && count > 0 {
				break
			}
			count++
		}
		if err := n.writeGrants(ctx, grants[:count]); err != nil {
			return err
		}
		grants = grants[count:]
	}
	return nil
}

func (n *Network) writeGrants(ctx context.Context, grants []fsm.Grant) error {
	_, err := n.write(ctx, fsm.GrantPut{Grants: grants}, func(ctx context.Context, c *httpapi.Client) error { return c.PutGrants(ctx, grants) })
	return err
}

func (n *Network) servePutGrants(w http.ResponseWriter, r *admin.Request) error {
	var list httpapi.GrantList
	if err := r.Decode(&list); err != nil {
		return err
	}
	if err := n.writeGrants(r.Context(), list.Grants); err != nil {
		return err
	}
	return admin.Changed(w, r, "rights of sites recorded", "")
}
