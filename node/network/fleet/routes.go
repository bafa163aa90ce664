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
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Collectors changes the table through the leader.
type Collectors interface {
	DeleteCollector(ctx context.Context, cluster, id string) error
	// Confirm waits until this node's table has all acknowledged changes.
	Confirm(ctx context.Context) error
}

// Admin serves the routes for sites in the admin API. Only a running member has an Admin. All fields but Waiting are required.
type Admin struct {
	Member   Collectors
	Sites    *Tracker
	Orphans  *Orphans
	Records  access.Records
	Tokens   access.Tokens        // creates the tokens of replaced sites
	MarkLate func([]httpapi.Site) // sets the field Late in the list
	Waiting  *Waiting             // nil unless the member waits for its network
}

// Handlers returns the handlers of the admin API for sites. Unless the node is a running member, find returns the
// error for the response.
func Handlers(find func() (Admin, error)) admin.Handlers {
	return admin.Handlers{
		"GET /v1/sites":                 admin.On(find, Admin.serveSites),
		"DELETE /v1/sites/{site}":       admin.OnParsed(find, admin.Flag("force"), Admin.serveRemoveSite),
		"POST /v1/sites/{site}/leave":   admin.OnParsed(find, parseLeavingSite, Admin.serveLeaveSite),
		"POST /v1/sites/{site}/replace": admin.OnParsed(find, parseReplacement, Admin.serveReplaceSite),
		"POST /v1/sites/rights":         admin.OnParsed(find, admin.Body, Admin.serveRights),
		"POST /v1/sites/revoke":         admin.OnParsed(find, admin.Body, Admin.serveRevokeSites),
		"POST /v1/sites/adopt":          admin.OnParsed(find, admin.Body, Admin.serveAdopt),
		"POST /v1/internal/sites":       admin.OnParsed(find, parseRecords, Admin.serveMergeSites),

		"GET /v1/clusters/{name}/inheritance": admin.On(find, Admin.serveInheritance),
		"GET /v1/sites/{site}/first":          admin.On(find, Admin.serveFirstDevice),

		"GET /v1/keys/dependents": admin.On(find, Admin.serveDependents),
		"POST /v1/keys/carry":     admin.OnParsed(find, parseCarry, Admin.serveCarry),
	}
}

func (a Admin) serveSites(w http.ResponseWriter, r *admin.Request) error {
	sites := append([]httpapi.Site{}, a.Sites.List()...)
	a.MarkLate(sites)
	return admin.WriteLarge(w, r, httpapi.SiteList{Sites: sites, Members: a.Sites.Announced()})
}

func (a Admin) serveRemoveSite(w http.ResponseWriter, r *admin.Request, force bool) error {
	if err := a.Sites.remove(r.Context(), a.Member, r.PathValue("site"), force); err != nil {
		return err
	}
	return admin.Changed(w, r, "site removed", r.PathValue("site"))
}

// parseLeavingSite returns the node id in the path, which must be the caller's own.
func parseLeavingSite(r *admin.Request) (string, error) {
	id := r.PathValue("site")
	if r.Authorize(httpapi.RightNode, id) != nil {
		return "", httpapi.Problemf(httpapi.ErrForbidden, "only node %.100q may announce that it leaves; if the site is gone, run %s", id, message.RunOnMember("sites rm"))
	}
	return id, nil
}

// serveLeaveSite lets a site that leaves the network remove itself from the list.
func (a Admin) serveLeaveSite(w http.ResponseWriter, r *admin.Request, id string) error {
	a.Sites.removeDevice(id)
	return admin.Changed(w, r, "site left", id)
}

// parseRecords ignores unknown fields, which a newer member may send.
func parseRecords(r *admin.Request) (records httpapi.SiteRecords, err error) {
	_, err = r.DecodeLenient(&records)
	return records, err
}

func (a Admin) serveMergeSites(w http.ResponseWriter, _ *admin.Request, records httpapi.SiteRecords) error {
	a.Sites.book.Merge(records.Sites)
	a.Sites.cfg.Addresses.merge(records.Addresses)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// serveInheritance lists the collectors of a cluster that a site's new device may take over.
func (a Admin) serveInheritance(w http.ResponseWriter, r *admin.Request) error {
	out := httpapi.Inheritance{Collectors: []fsm.CollectorID{}}
	if caller := r.Caller(); caller.Site != "" {
		// A table without the revocation would make the device register a second collector beside the old one.
		if err := a.Member.Confirm(r.Context()); err != nil {
			return err
		}
		table, _ := a.Sites.cfg.Table()
		heir := Heir{Site: caller.Site, Token: caller.Token}
		cluster := fsm.ClusterName(r.PathValue("name"))
		out.Collectors = append(out.Collectors, a.Sites.Inheritance(table, cluster, heir)...)
		if len(out.Collectors) == 0 {
			out.Collectors = append(out.Collectors, contested(table, cluster, caller)...)
		} else {
			first, _ := table.Clusters[cluster].Collector(out.Collectors[0])
			out.IsReserved = first.IsReservation()
		}
	}
	return admin.WriteJSON(w, out)
}

// remove removes a site by its name or node id.
func (t *Tracker) remove(ctx context.Context, network Collectors, name string, force bool) error {
	sites := t.List()
	i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.NodeID == name || strings.EqualFold(s.Name, name) })
	if i < 0 {
		return message.Errorf("%w: the network has no site %.120q; %s lists the sites", httpapi.ErrNotFound, name, message.RunOnMember("sites"))
	}
	site := sites[i]
	if !force && !site.Silent && !site.Revoked {
		return message.Errorf("%w: site %s was in contact %v ago and would return; first run %s, or add --force if you have stopped it",
			httpapi.ErrConflict, site.Name, time.Since(site.LastContact).Round(time.Second), message.RunOnMember("sites revoke",
				message.Site(site.Name)))
	}
	return t.removeListed(ctx, network, site)
}

// removeListed removes the collectors first, so that a failed removal can be repeated.
func (t *Tracker) removeListed(ctx context.Context, network Collectors, site httpapi.Site) error {
	table, _ := t.cfg.Table()
	for _, id := range site.Collectors {
		c, listed := table.Collector(fsm.CollectorID(id))
		if !listed || c.Node != site.NodeID || !c.External {
			continue
		}
		if err := network.DeleteCollector(ctx, string(c.Cluster), id); err != nil && !errors.Is(err, httpapi.ErrNotFound) {
			return fmt.Errorf("remove inbox %s: %w", httpapi.CollectorName(string(c.Cluster), site.Name), err)
		}
	}
	if len(site.Collectors) > 0 {
		_ = network.Confirm(ctx) // after an error, the site stays listed until the removals reach the local table
	}
	t.removeDevice(site.NodeID)
	return nil
}
