package fleet

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// Collectors changes the table through the leader.
type Collectors interface {
	DeleteCollector(ctx context.Context, cluster, id string) error
	// Confirm waits until this node's table has all acknowledged changes.
	Confirm(ctx context.Context) error
}

// siteRoutes serves the sites in the admin API.
type siteRoutes struct {
	tracker  func() (*Tracker, error)
	network  Collectors
	markLate func([]httpapi.Site)
}

// Handlers returns the handlers of the admin API for sites. tracker returns an error unless the node is a
// running member. markLate sets the field Late in the list.
func Handlers(tracker func() (*Tracker, error), network Collectors, markLate func([]httpapi.Site)) admin.Handlers {
	s := siteRoutes{tracker, network, markLate}
	return admin.Handlers{
		"GET /v1/sites":               s.serveSites,
		"DELETE /v1/sites/{site}":     s.serveRemoveSite,
		"POST /v1/sites/{site}/leave": s.serveLeaveSite,
		"POST /v1/internal/sites":     s.serveMergeSites,
	}
}

func (s siteRoutes) serveSites(w http.ResponseWriter, r *admin.Request) error {
	t, err := s.tracker()
	if err != nil {
		return err
	}
	sites := append([]httpapi.Site{}, t.List()...)
	s.markLate(sites)
	return admin.WriteLarge(w, r, httpapi.SiteList{Sites: sites})
}

func (s siteRoutes) serveRemoveSite(w http.ResponseWriter, r *admin.Request) error {
	force, err := r.Flag("force")
	if err != nil {
		return err
	}
	t, err := s.tracker()
	if err != nil {
		return err
	}
	if err := t.remove(r.Context(), s.network, r.PathValue("site"), force); err != nil {
		return err
	}
	return admin.Changed(w, r, "site removed", r.PathValue("site"))
}

// serveLeaveSite lets a site that leaves the network remove itself from the list.
func (s siteRoutes) serveLeaveSite(w http.ResponseWriter, r *admin.Request) error {
	id := r.PathValue("site")
	if r.Authorize(httpapi.RightNode, id) != nil {
		return httpapi.Problemf(httpapi.ErrForbidden, "only node %.100q may announce that it leaves; if the site is gone, run `bucket-relay sites rm`", id)
	}
	t, err := s.tracker()
	if err != nil {
		return err
	}
	t.removeDevice(id)
	return admin.Changed(w, r, "site left", id)
}

func (s siteRoutes) serveMergeSites(w http.ResponseWriter, r *admin.Request) error {
	var records httpapi.SiteRecords
	if _, err := r.DecodeLenient(&records); err != nil {
		return err
	}
	t, err := s.tracker()
	if err != nil {
		return err
	}
	t.book.Merge(records.Sites)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// remove removes a site by its name or node id. It removes the collectors first, so that a failed removal can
// be repeated.
func (t *Tracker) remove(ctx context.Context, network Collectors, name string, force bool) error {
	sites := t.List()
	i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.NodeID == name || strings.EqualFold(s.Name, name) })
	if i < 0 {
		return fmt.Errorf("%w: the network has no site %.120q; `bucket-relay sites` lists the sites", httpapi.ErrNotFound, name)
	}
	site := sites[i]
	table, _ := t.cfg.Table()
	if !force && !site.Silent && !site.Revoked {
		return fmt.Errorf("%w: site %s was in contact %v ago and would return; first run `bucket-relay sites revoke %[2]s`, or add --force if you have stopped it",
			httpapi.ErrConflict, site.Name, time.Since(site.LastContact).Round(time.Second))
	}
	for _, id := range site.Collectors {
		c, listed := table.Collector(fsm.CollectorID(id))
		if !listed || c.Node != site.NodeID || !c.External {
			continue
		}
		if err := network.DeleteCollector(ctx, string(c.Cluster), id); err != nil && !errors.Is(err, httpapi.ErrNotFound) {
			return fmt.Errorf("remove collector %s: %w", httpapi.CollectorName(string(c.Cluster), site.Name), err)
		}
	}
	if len(site.Collectors) > 0 {
		_ = network.Confirm(ctx) // after an error, the site stays listed until the removals reach the local table
	}
	t.removeDevice(site.NodeID)
	return nil
}
