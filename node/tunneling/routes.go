package tunneling

import (
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// Handlers returns the gateway's handlers of the admin API. On a client node they reject every request,
// and a static network has none.
func (t *Tunnels) Handlers() admin.Handlers {
	if t.cfg.Node.Kind() == config.KindStatic {
		return nil
	}
	handlers := admin.Handlers{
		"GET /v1/tunnel":           admin.FromHTTP(http.HandlerFunc(t.gateway.Park)),
		"GET /v1/tunnel/{address}": admin.FromHTTP(http.HandlerFunc(t.gateway.Connect)),
		"GET /v1/tunnels":          t.serveTunnels,
		"GET /v1/reach/{address}":  t.serveReach,
	}
	if t.gateway == nil {
		for pattern := range handlers {
			handlers[pattern] = notAGateway
		}
	}
	return handlers
}

func (t *Tunnels) serveTunnels(w http.ResponseWriter, r *admin.Request) error {
	return admin.WriteLarge(w, r, t.gateway.Tunnels(r.URL.Query().Get("version")))
}

func (t *Tunnels) serveReach(w http.ResponseWriter, r *admin.Request) error {
	reach, err := t.gateway.Reach(r.Request)
	if err != nil {
		return err
	}
	return admin.WriteJSON(w, reach)
}

func notAGateway(http.ResponseWriter, *admin.Request) error {
	return httpapi.Problemf(httpapi.ErrClientOnly, "only members are gateways")
}
