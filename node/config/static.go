package config

import (
	"os"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
)

const remedyStatic = "use the form clusters: { NAME: [ { id: ID, address: HOST, port: 10100 } ] }"

// staticReader reads a static file.
type staticReader struct {
	*reader
	table fsm.Table
	ids   map[fsm.CollectorID]int // line of each
	addrs map[string]int          // line of each host:port
}

// loadStatic reads a static network: a file that lists every cluster and its
// collectors, either as a list, for a cluster of mode all, or as a mapping:
//
//	clusters:
//	  cluster1: [ { id: json_consumer_1, address: 127.0.0.1, port: 10100 } ]
//	  cluster2:
//	    mode: key
//	    key: '^([^_]*)_'
//	    failover_after: 5m    # or never
//	    collectors: [ { id: log_consumer_1, address: 10.0.0.7, port: 10101, state: draining } ]
//
// The table has Index 1, and is unusable if there are problems. Each problem has path as its file.
// A cluster may have no collectors.
func loadStatic(path string) (fsm.Table, Problems) {
	s := staticReader{
		reader: newReader(path),
		table:  fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{}},
		ids:    map[fsm.CollectorID]int{},
		addrs:  map[string]int{},
	}
	data, err := os.ReadFile(path)
	if err != nil {
		s.problems.add(Position{file: path}, "create the file or correct network.static", "cannot be read: %v", Cause(err))
		return s.table, s.problems
	}
	if isJavaScript(path) {
		s.problems.Add(Position{file: path}, remedyImport(path), "is a JavaScript static network file of bucket-relay for Node.js")
		return s.table, s.problems
	}
	doc := s.document(data)
	if doc == nil && len(s.problems) == 0 {
		s.problems.add(Position{file: path, line: 1, col: 1}, remedyStatic, "the file is empty")
	}
	s.mapping(doc, "", field{"clusters", s.clusters})
	if m, ok := doc.(*ast.MappingNode); ok && !s.positions.given("clusters") {
		s.problems.add(s.at(m), remedyStatic, "clusters is missing")
	}
	return s.table, s.problems.Sorted(path)
}

// clusters reads each cluster in either form.
func (s staticReader) clusters(n ast.Node, path string) {
	s.eachCluster(n, path, func(c fsm.Cluster, n ast.Node, path string) {
		// the suffix makes messages say "cluster"
		path += ".cluster"
		listed := false
		collectors := func(n ast.Node, path string) {
			listed = true
			s.list(n, path, func(n ast.Node, path string) {
				if col, ok := s.collector(c.Name, n, path); ok {
					c.Collectors = append(c.Collectors, col)
				}
			})
		}
		switch n.(type) {
		case *ast.MappingNode:
			s.cluster(&c, n, path, field{"collectors", collectors})
			if !listed {
				s.problems.add(s.at(n), "list them, or use collectors: [] for an empty cluster", "collectors is missing from cluster %s", c.Name)
			}
		case *ast.SequenceNode, *ast.NullNode:
			collectors(n, path)
		default:
			s.wrongType(n, path, "a list of inboxes, or a mapping with mode and collectors")
		}
		fsm.SortCollectors(c.Collectors)
		s.table.Clusters[c.Name] = c
	})
}

// collector reads one collector, and rejects a duplicate id or address.
func (s staticReader) collector(cluster fsm.ClusterName, n ast.Node, path string) (fsm.Collector, bool) {
	before := len(s.problems)
	at := s.at(n)
	c := fsm.Collector{Cluster: cluster, State: fsm.StateActive}
	s.mapping(n, path,
		field{"id", s.text((*string)(&c.ID))},
		field{"address", s.text(&c.Address)},
		field{"port", s.integer(&c.Port)},
		field{"state", s.text((*string)(&c.State))},
	)
	if len(s.problems) == before {
		s.checkCollector(c, at)
	}
	if len(s.problems) > before {
		return c, false
	}
	if line, ok := s.ids[c.ID]; ok {
		s.problems.add(at, "give each inbox a unique id", "id %s is already used by the inbox on line %d", quote(string(c.ID)), line)
	}
	if line, ok := s.addrs[c.HostPort()]; ok {
		s.problems.add(at, "give each inbox its own port", "%s is already used by the inbox on line %d", c.HostPort(), line)
	}
	s.ids[c.ID] = at.line
	s.addrs[c.HostPort()] = at.line
	return c, len(s.problems) == before
}

func (s staticReader) checkCollector(c fsm.Collector, at Position) {
	const remedy = "use the form { id: ID, address: HOST, port: 10100 }"
	switch {
	case c.ID == "":
		s.problems.add(at, remedy, "id is missing from the inbox")
	case fsm.CheckIdent(string(c.ID)) != nil:
		s.problems.add(at, remedyIdent, "id %s is not a valid name", quote(string(c.ID)))
	}
	switch {
	case c.Address == "":
		s.problems.add(at, remedy, "address is missing from the inbox")
	case !isHost(c.Address):
		s.problems.add(at, "use an IP address or a DNS name, without a port", "address %s is not an IP address or host name", quote(c.Address))
	case isEveryInterface(c.Address):
		s.problems.add(at, "use an address of the inbox's machine", "senders cannot connect to address %s", c.Address)
	}
	switch {
	case c.Port == 0:
		s.problems.add(at, remedy, "port is missing from the inbox")
	case c.Port < 1 || c.Port > 65535:
		s.problems.add(at, "use a number from 1 to 65535", "port %d is out of range", c.Port)
	}
	if c.State != fsm.StateActive && c.State != fsm.StateDraining {
		s.problems.add(at, "use active or draining", "state: unknown value %s", quote(string(c.State)))
	}
}
