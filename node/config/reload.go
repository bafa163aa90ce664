package config

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// InForce returns the effective configuration after a reload. Reloadable settings come from next,
// and all others keep their values from running.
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

// Again reloads the configuration from the same file, flags and environment. See [Load].
func (c Config) Again() (Config, error) {
	if c.source.again == nil {
		return Config{}, errors.New("the configuration did not come from a file")
	}
	return c.source.again()
}

// Differences lists the settings that differ between two configurations, by their names in the file
// and in a fixed order. Outboxes and inboxes are matched by path, so their order does not matter.
func Differences(was, is Config) []string {
	if !reflect.DeepEqual(was.Network, is.Network) {
		was.Table = is.Table // a table change is part of the network change
	}
	all := differing(was.values(), is.values())
	all = append(all, roleDifferences("outbox", was.outboxes(), is.outboxes())...)
	return append(all, roleDifferences("inbox", was.inboxes(), is.inboxes())...)
}

// value is the name and value of a setting.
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

// chain returns the certificate chain that the node presents, or nil.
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

// isClosed reports whether the node has a network key or a token. Only then can a reload change the
// insecure setting.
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

// expression returns the source text of e, or nil if e is nil.
func expression(e *regexp.Regexp) any {
	if e == nil {
		return nil
	}
	return e.String()
}

// roleDifferences lists removed, changed and new roles, matched by path.
func roleDifferences(what string, was, is []role) (all []string) {
	find := func(in []role, path string) int {
		return slices.IndexFunc(in, func(r role) bool { return r.path == path })
	}
	for _, r := range was {
		i := find(is, r.path)
		if i < 0 {
			all = append(all, fmt.Sprintf("%s %s was removed", what, r.path))
		} else if keys := differing(r.values, is[i].values); len(keys) > 0 {
			all = append(all, fmt.Sprintf("%s %s: %s", what, r.path, strings.Join(keys, ", ")))
		}
	}
	for _, r := range is {
		if find(was, r.path) < 0 {
			all = append(all, fmt.Sprintf("%s %s was added", what, r.path))
		}
	}
	return all
}
