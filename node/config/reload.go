package config

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// InForce is what holds once a running node has been given another configuration: all that can
// change while it runs is that of next, and the rest is as it was.
func InForce(running, next Config) Config {
	c := next
	c.Name, c.DataDir, c.Advertise, c.HTTPNames = running.Name, running.DataDir, running.Advertise, running.HTTPNames
	c.HTTP, c.Raft, c.Gossip = running.HTTP, running.Raft, running.Gossip
	c.Log.Format, c.Log.HistoryBytes = running.Log.Format, running.Log.HistoryBytes
	c.Network, c.Clusters = running.Network, running.Clusters
	if !running.isClosed() {
		c.Insecure = running.Insecure
	}
	if (c.Security.Keys == nil) != (running.Security.Keys == nil) {
		c.Security.Keys = running.Security.Keys
	}
	if (c.Security.Token == "") != (running.Security.Token == "") {
		c.Security.Token = running.Security.Token
	}
	if running.Kind() != KindStatic || next.Kind() != KindStatic {
		c.Table = running.Table
	}
	return c
}

// Again loads the configuration anew from where it came from: the same file, flags and environment.
// See [Load].
func (c Config) Again() (Config, error) {
	if c.source.again == nil {
		return Config{}, errors.New("the configuration did not come from a file")
	}
	return c.source.again()
}

// Differences names what differs between two configurations, by the keys of the file and in their
// order. Outboxes and inboxes are told by their paths, so they may change their places.
func Differences(was, is Config) []string {
	if !reflect.DeepEqual(was.Network, is.Network) {
		was.Table = is.Table // it comes with the network
	}
	all := differing(was.values(), is.values())
	all = append(all, roleDifferences("outbox", was.outboxes(), is.outboxes())...)
	return append(all, roleDifferences("inbox", was.inboxes(), is.inboxes())...)
}

// value is what a key has.
type value struct {
	key string
	is  any
}

func (c Config) values() []value {
	return []value{
		{"name", c.Name}, {"data_dir", c.DataDir}, {"http", c.HTTP}, {"raft", c.Raft}, {"gossip", c.Gossip},
		{"advertise", c.Advertise}, {"http_names", c.HTTPNames}, {"insecure", c.Insecure},
		{"plain_from", c.Security.PlainFrom}, {"https", c.Security.HTTPS.chain()},
		{"log_format", c.Log.Format}, {"log_level", c.Log.Level}, {"history_size", c.Log.HistoryBytes},
		{"clusters", c.Clusters}, {"network", c.Network},
		{"network.key_file", fmt.Sprint(c.Security.Keys)}, {"network.token_file", string(c.Security.Token)},
		{"the static file", c.Table.Clusters}, {"tests", c.Tests},
	}
}

// chain is the certificate as browsers are shown it.
func (h HTTPS) chain() [][]byte {
	if h.Certificate == nil {
		return nil
	}
	return h.Certificate.Certificate
}

// SameButRules reports whether two outboxes differ only in nexthop, filter and final_names. A reload
// applies those at once. Any other change closes the outbox and opens it again.
func (u Uploader) SameButRules(v Uploader) bool {
	if expression(u.Ignore) != expression(v.Ignore) {
		return false
	}
	u.Nexthop, u.Filter, u.FinalNames, u.Ignore = v.Nexthop, v.Filter, v.FinalNames, v.Ignore
	return reflect.DeepEqual(u, v)
}

// isClosed reports whether the node has a network key or a token: then whom it lets in may change at
// any time.
func (c Config) isClosed() bool { return c.Security.Keys != nil || c.Security.Token != "" }

func differing(was, is []value) (keys []string) {
	for i, v := range was {
		if !reflect.DeepEqual(v.is, is[i].is) {
			keys = append(keys, v.key)
		}
	}
	return keys
}

// role is an outbox or an inbox with its settings.
type role struct {
	path   string
	values []value
}

func (c Config) outboxes() (all []role) {
	for _, u := range c.Uploaders {
		all = append(all, role{u.Spool, []value{
			{"name", u.Name}, {"nexthop", u.Nexthop.String()}, {"filter", expression(u.Filter)}, {"ignore", expression(u.Ignore)}, {"final_names", expression(u.FinalNames)},
			{"ready", u.Ready}, {"settle", u.Settle}, {"after", u.Archive}, {"keep", u.Keep}, {"max_age", u.MaxAge}, {"rate", u.Rate},
			{"subdirectories", u.Subdirectories}, {"watch", u.Watch}, {"cron_time", u.CronTime}, {"max_conn", u.MaxConn}, {"window", u.Window},
		}})
	}
	return all
}

func (c Config) inboxes() (all []role) {
	for _, col := range c.Collectors {
		all = append(all, role{col.Spool, []value{
			{"cluster", col.Cluster}, {"id", col.ID}, {"address", col.Address}, {"port", col.Port}, {"on_conflict", col.OnConflict},
			{"subdirectories", col.Subdirectories}, {"file_mode", col.FileMode}, {"file_group", col.FileGroup}, {"max_file_size", col.MaxFileBytes}, {"reserve", col.ReserveBytes},
		}})
	}
	return all
}

// expression is the text of one that may be missing.
func expression(e *regexp.Regexp) any {
	if e == nil {
		return nil
	}
	return e.String()
}

// roleDifferences compares by path.
func roleDifferences(what string, was, is []role) (all []string) {
	find := func(in []role, path string) int {
		return slices.IndexFunc(in, func(r role) bool { return r.path == path })
	}
	for _, r := range was {
		i := find(is, r.path)
		if i < 0 {
			all = append(all, fmt.Sprintf("%s %s is gone", what, r.path))
		} else if keys := differing(r.values, is[i].values); len(keys) > 0 {
			all = append(all, fmt.Sprintf("%s %s: %s", what, r.path, strings.Join(keys, ", ")))
		}
	}
	for _, r := range is {
		if find(was, r.path) < 0 {
			all = append(all, fmt.Sprintf("%s %s is new", what, r.path))
		}
	}
	return all
}
