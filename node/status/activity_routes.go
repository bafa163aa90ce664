package status

import (
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// Handlers returns the handler of the admin API for the node's traffic.
func (r *Recorder) Handlers() admin.Handlers {
	return admin.Handlers{"GET /v1/activity": func(w http.ResponseWriter, _ *admin.Request) error {
		return admin.WriteJSON(w, r.Activity())
	}}
}
