package site

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// authorizeRemote authorizes a request to a site's admin API that arrives through a tunnel.
func (t *Tunnels) authorizeRemote(r *http.Request, right httpapi.Right, _ string) error {
	switch {
	case !t.cfg.Access.Guard().PeerOf(r.TLS).Member:
		return fmt.Errorf("%w: only members may query a site through its tunnel", httpapi.ErrForbidden)
	case right == httpapi.RightRead || right == httpapi.RightFollow || t.cfg.Node.Network.RemoteAdmin:
		return nil
	case (r.URL.Path == "/v1/queues/move" || r.URL.Path == "/v1/queues/drop") && !t.cfg.OptedOut():
		return t.authorizeQueueChange(r)
	}
	return fmt.Errorf("%w: site %s is read-only through its tunnel; run the command on the site, or set network.remote_admin there and restart it",
		httpapi.ErrForbidden, t.cfg.Node.Name)
}

// authorizeQueueChange permits a move or a drop only if the queue has lost its collector. That gives a member no new
// power over the files, because it could register that collector and receive them. The function reads the body of
// r, whose size the server has limited, and leaves a copy for the handler.
func (t *Tunnels) authorizeQueueChange(r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	var change httpapi.QueueChange
	if err != nil || json.Unmarshal(body, &change) != nil {
		return httpapi.Problemf(httpapi.ErrInvalid, "the body is not a change of a queue")
	}
	if err := change.Check(); err != nil {
		return err
	}
	return t.checkStranded(change.Queue)
}

// Accepts reports whether the site would run a command that a member forwards through the tunnel.
func (t *Tunnels) Accepts(c message.Command) bool {
	switch {
	case t.site == nil:
		return false
	case t.cfg.Node.Network.RemoteAdmin, c.Name == "dead ls", c.Name == "queue ls":
		return true
	}
	changesQueue := c.Name == "queue move" || c.Name == "queue drop"
	return changesQueue && !t.cfg.OptedOut() && t.checkStranded(c.Queue()) == nil
}

// checkStranded returns ErrForbidden unless a queue has lost its collector.
func (t *Tunnels) checkStranded(queue string) error {
	cluster, _, _ := httpapi.CutQueueName(queue)
	table, _ := t.cfg.Network.Table()
	switch name := t.cfg.Node.Name; {
	case !t.cfg.Access.MaySend(cluster): // the site's table then lacks the cluster, even if it has collectors
		return message.Errorf("%w: site %s may not send to cluster %s, and keeps the files until that right returns; run %s",
			httpapi.ErrForbidden, name, cluster, message.RunOnMember("sites set", message.Site(name)).With("--send", message.Cluster(cluster)))
	case table.Index == 0 || !httpapi.IsStranded(table, httpapi.CollectorNames{}, queue):
		return fmt.Errorf("%w: site %s lets members change only a queue whose collector has left the table; remove the collector first, or run the command on the site",
			httpapi.ErrForbidden, name)
	}
	return nil
}
