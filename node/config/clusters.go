package config

import (
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// clusters reads the clusters that the node creates in its network.
func (f fileReader) clusters(n ast.Node, path string) {
	f.eachCluster(n, path, func(c fsm.Cluster, n ast.Node, path string) {
		if f.cluster(&c, n, path) {
			f.c.Clusters = append(f.c.Clusters, c)
		}
	})
}

// eachCluster reads a mapping from cluster names to values.
func (r *reader) eachCluster(n ast.Node, path string, each func(c fsm.Cluster, n ast.Node, path string)) {
	r.entries(n, path, func(name string, key, value ast.Node) {
		if name, ok := r.clusterName(key, name); ok {
			each(fsm.Cluster{Name: name, Mode: fsm.ModeAll, FailoverAfter: fsm.DefaultFailoverAfter}, value, join(path, string(name)))
		}
	})
}

func (r *reader) clusterName(n ast.Node, name string) (fsm.ClusterName, bool) {
	if fsm.CheckIdent(name) != nil {
		r.problems.add(r.at(n), remedyIdent, "cluster %s is not a valid name", quote(name))
		return "", false
	}
	return fsm.ClusterName(name), true
}

// clusterNames reads a cluster name or a list of cluster names.
func (r *reader) clusterNames(to *[]fsm.ClusterName) decodeFunc {
	one := func(n ast.Node, path string) {
		if text, ok := r.str(n, path); ok {
			if name, ok := r.clusterName(n, text); ok {
				*to = append(*to, name)
			}
		}
	}
	return func(n ast.Node, path string) {
		if _, ok := n.(*ast.SequenceNode); ok {
			r.list(n, path, one)
			return
		}
		one(n, path)
	}
}

// cluster reads a cluster's mode, routing key and fail-over time, and any additional fields that
// the caller passes. It reports whether n is a mapping.
func (r *reader) cluster(c *fsm.Cluster, n ast.Node, path string, more ...field) bool {
	keyed := false
	isMapping := r.mapping(n, path, append([]field{
		{"mode", r.mode(&c.Mode)},
		{"key", func(n ast.Node, path string) {
			keyed = true
			r.regexp(&c.Key)(n, path)
		}},
		{"failover_after", r.failover(&c.FailoverAfter)},
	}, more...)...)
	switch {
	case isMapping && c.Mode == fsm.ModeKey && !keyed:
		r.problems.add(r.at(n), `add a pattern whose first group is the routing key, such as key: '^([^_]*)_'`, "key is missing from cluster %s, which has mode key", c.Name)
	case isMapping && c.Mode != fsm.ModeKey && keyed:
		r.problems.add(r.at(n), "set mode: key, or remove the key setting", "cluster %s sets key, which mode %s does not use", c.Name, c.Mode)
	}
	return isMapping
}

func (r *reader) mode(to *fsm.Mode) decodeFunc {
	return func(n ast.Node, path string) {
		text, ok := r.str(n, path)
		if !ok {
			return
		}
		switch m := fsm.Mode(text); m {
		case fsm.ModeAll, fsm.ModeOne, fsm.ModeKey:
			*to = m
		default:
			r.problems.add(r.at(n), "use all, one or key", "mode: unknown value %s", quote(text))
		}
	}
}

func (r *reader) failover(to *time.Duration) decodeFunc {
	return func(n ast.Node, path string) {
		if text, ok := n.(*ast.StringNode); ok && text.Value == fsm.NeverText {
			*to = fsm.FailoverNever
			return
		}
		r.duration(to)(n, path)
		if *to <= 0 {
			r.problems.add(r.at(n), "use a positive duration such as 30s, or never", "failover_after %s is too short", *to)
		}
		*to = fsm.ChosenFailover(*to)
	}
}
