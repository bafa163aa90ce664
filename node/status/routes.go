package status

import (
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// Handlers returns the handlers of the admin API for the node's status.
func (r *Reporter) Handlers() admin.Handlers {
	return admin.Handlers{
		"GET /readyz":    serveReady(r.Status, r.Blocked),
		"GET /v1/status": r.serveStatus,
		"GET /v1/queues": r.serveQueues,
	}
}

// serveReady responds 200 if the node is working and its network has a leader, and otherwise 503 with
// the reason. With ?noleader, named as in rqlite, no leader is required.
func serveReady(status func() httpapi.Status, blocked func() string) admin.Handler {
	return func(w http.ResponseWriter, r *admin.Request) error {
		st := status()
		if r.URL.Query().Has("noleader") {
			st.Reason = blocked()
			st.Ready = st.Reason == ""
		}
		if !st.Ready {
			if r.Authorize(httpapi.RightRead, "") != nil {
				st.Reason = "not ready; send a token with the scope read to see the reason" // the reason names collectors, directories and other nodes
			}
			return admin.WriteText(w, http.StatusServiceUnavailable, st.Reason)
		}
		return admin.WriteText(w, http.StatusOK, "ready")
	}
}

func (r *Reporter) serveStatus(w http.ResponseWriter, _ *admin.Request) error {
	return admin.WriteJSON(w, r.Status())
}

func (r *Reporter) serveQueues(w http.ResponseWriter, _ *admin.Request) error {
	now := time.Now().UTC()
	return admin.WriteJSON(w, httpapi.QueueList{Queues: append([]httpapi.Queue{}, r.Queues().Queues...), Time: now})
}
