package httpapi

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// LegacyRegistration is the query of the legacy GET /register. An empty ID and a Port of 0 mean
// that the parameter is absent.
type LegacyRegistration struct {
	Cluster string
	ID      string
	Address string
	Port    int
}

// legacyRegistered is the response to GET /register.
type legacyRegistered struct {
	ID   string     `json:"id"`
	Port legacyPort `json:"port"`
}

// LegacyClusters is the response to the legacy GET /clusters.
type LegacyClusters map[string]map[string]LegacyAddress

// LegacyAddress is a collector's address in the legacy format.
type LegacyAddress struct {
	Address string
	Port    int
}

// legacyAddressJSON is a collector's address in the format of bucket-relay for Node.js.
type legacyAddressJSON struct {
	Address string     `json:"address"`
	Port    legacyPort `json:"port"`
}

// MarshalJSON writes the port as a number.
func (o LegacyAddress) MarshalJSON() ([]byte, error) {
	return json.Marshal(legacyAddressJSON{o.Address, legacyPort(o.Port)})
}

// UnmarshalJSON accepts the port as a number or a string.
func (o *LegacyAddress) UnmarshalJSON(b []byte) error {
	var j legacyAddressJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	*o = LegacyAddress{j.Address, int(j.Port)}
	return nil
}

// legacyPort is a port in the legacy format. The Node.js server returns a port as it received it:
// as a number, or as a string from a query.
type legacyPort int

// UnmarshalJSON accepts a number or a string. It decodes null as 0, and also "undefined", which
// comes from a collector that was configured without a port.
func (p *legacyPort) UnmarshalJSON(b []byte) error {
	text := strings.Trim(string(bytes.TrimSpace(b)), `"`)
	if text == "null" || text == undefined {
		*p = 0
		return nil
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return fmt.Errorf("invalid port %.40q", b)
	}
	*p = legacyPort(n)
	return nil
}

// Legacy converts the table to the legacy format. It omits draining collectors, because the
// Node.js uploader has no such state and would send them files. It also omits absent collectors,
// and clusters that end up empty, because the uploader hangs on an empty cluster.
func (c Clusters) Legacy() LegacyClusters {
	out := make(LegacyClusters, len(c.Clusters))
	for name, cluster := range c.Clusters {
		members := map[string]LegacyAddress{}
		for _, m := range cluster.Collectors {
			if m.AbsentSince.IsZero() && m.State != fsm.StateDraining {
				members[m.ID] = LegacyAddress{m.Address, m.Port}
			}
		}
		if len(members) > 0 {
			out[name] = members
		}
	}
	return out
}

// undefined is the id under which the Node.js server lists a collector that registers without an
// id, as all Node.js collectors do.
const undefined = "undefined"

// Table converts legacy clusters to a table with index 0. All clusters have mode all, the only mode
// of bucket-relay for Node.js. A collector without a usable id gets a stable id derived from its
// cluster and address. Invalid entries, such as a collector without a port, are omitted and
// described in leftOut.
func (c LegacyClusters) Table() (table fsm.Table, leftOut []string, err error) {
	in := Clusters{Clusters: make(map[string]Cluster, len(c))}
	ids := map[string]bool{undefined: true}
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if err := fsm.CheckIdent(name); err != nil {
			leftOut = append(leftOut, fmt.Sprintf("cluster %v", err))
			continue
		}
		var out Cluster
		for _, id := range slices.Sorted(maps.Keys(c[name])) {
			m := ClusterCollector{ID: id, Address: c[name][id].Address, Port: c[name][id].Port, External: true}
			if ids[id] || fsm.CheckIdent(id) != nil {
				m.ID = idByAddress(name, m)
			}
			if CheckHost(m.Address) != nil || m.Port == 0 || ids[m.ID] {
				leftOut = append(leftOut, fmt.Sprintf("collector %.100q of cluster %s at %.100q, port %d", id, name, m.Address, m.Port))
				continue
			}
			ids[m.ID] = true
			out.Collectors = append(out.Collectors, m)
		}
		in.Clusters[name] = out
	}
	table, err = in.Table()
	return table, leftOut, err
}

// idByAddress derives an id from a collector's cluster and address. It uses their digest if they do
// not form a valid id, for example because they are too long.
func idByAddress(cluster string, m ClusterCollector) string {
	id := fmt.Sprintf("%s-%s-%d", cluster, m.Address, m.Port)
	if fsm.CheckIdent(id) != nil {
		id = fmt.Sprintf("collector-%x", sha256.Sum256([]byte(id)))
	}
	return id
}

// Register registers a collector through the legacy endpoint of a Go or Node.js server. The result
// has no index, because the legacy protocol has none.
func (c *Client) Register(ctx context.Context, o LegacyRegistration) (Registered, error) {
	got, err := get[legacyRegistered](ctx, c, "/register?"+registerQuery(o).Encode())
	registered := Registered{ID: got.ID, Port: int(got.Port)}
	if err != nil {
		return registered, err
	}
	if fsm.CheckIdent(got.ID) != nil || got.Port == 0 {
		return registered, fmt.Errorf("register at %s: %w: id %.100q, port %d", c.base, ErrForeign, got.ID, got.Port)
	}
	return registered, nil
}

// registerQuery returns the query of GET /register.
func registerQuery(o LegacyRegistration) url.Values {
	q := url.Values{"cluster": {o.Cluster}, "address": {o.Address}}
	if o.ID != "" {
		q.Set("id", o.ID)
	}
	if o.Port != 0 {
		q.Set("port", strconv.Itoa(o.Port))
	}
	return q
}

// Remove removes a collector through the legacy endpoint. It returns ErrNotFound if there is no
// such collector.
func (c *Client) Remove(ctx context.Context, id string) error {
	_, err := get[json.RawMessage](ctx, c, "/remove?"+url.Values{"id": {id}}.Encode())
	if errors.Is(err, errEmpty500) { // the Node.js server fails for no other reason
		return fmt.Errorf("collector %q: %w", id, ErrNotFound)
	}
	return err
}

// LegacyClusters returns the table in the legacy format, from a Go or Node.js server.
func (c *Client) LegacyClusters(ctx context.Context) (LegacyClusters, error) {
	return get[LegacyClusters](ctx, c, "/clusters")
}
