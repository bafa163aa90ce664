package network

import (
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

func (n *Network) serveSites(w http.ResponseWriter, r *admin.Request) error {
	all, err := n.ListSites()
	if err != nil {
		return err
	}
	if all.Sites == nil {
		all.Sites = []httpapi.Site{}
	}
	return admin.WriteLarge(w, r, all)
}

func (n *Network) serveRemoveSite(w http.ResponseWriter, r *admin.Request) error {
	force, err := r.Flag("force")
	if err != nil {
		return err
	}
	if err := n.RemoveSite(r.Context(), r.PathValue("site"), force); err != nil {
		return err
	}
	return admin.Changed(w, r, "site removed", r.PathValue("site"))
}

// serveLeaveSite lets a site that leaves the network remove itself from the list.
func (n *Network) serveLeaveSite(w http.ResponseWriter, r *admin.Request) error {
	id := r.PathValue("site")
	if r.Authorize(httpapi.RightNode, id) != nil {
		return httpapi.Problemf(httpapi.ErrForbidden, "only node %.100q may announce that it leaves; if the site is gone, run `bucket-relay sites rm`", id)
	}
	if err := n.ForgetSite(id); err != nil {
		return err
	}
	return admin.Changed(w, r, "site left", id)
}

func (n *Network) serveMergeSites(w http.ResponseWriter, r *admin.Request) error {
	var records httpapi.SiteRecords
	if _, err := r.DecodeLenient(&records); err != nil {
		return err
	}
	if err := n.MergeSites(records); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
