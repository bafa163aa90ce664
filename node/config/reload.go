package config

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// InForce returns the effective configuration after a reload. Reloadable settings come from the
// newly loaded configuration (next), and all others keep their values from the current one
// (running).
func InForce(running, next Config) Config {
	c := next
	c.Name, c.DataDir, c.Advertise, c.HTTPNames = running.Name, running.DataDir, running.Advertise, running.HTTPNames
	c.HTTP, c.Raft, c.Gossip = running.HTTP, running.Raft, running.Gossip
	c.Log.Format, c.Log.HistoryBytes, c.Log.HistoryKeep = running.Log.Format, running.Log.HistoryBytes, running.Log.HistoryKeep
	c.Network, c.Clusters = running.Network, running.Clusters
	if !running.hasCredentials() {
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
	if c.source.reload == nil {
		return Config{}, errors.New("the configuration did not come from a file")
	}
	return c.source.reload()
}

// Differences lists the settings that differ between two configurations, by their names in the file
// and in a fixed order. Outboxes and inboxes are matched by path, so their order does not matter.
func Differences(before, after Config) []string {
	if !reflect.DeepEqual(before.Network, after.Network) {
		before.Table = after.Table // a table change is part of the network change
	}
	all := changedSettings(before.values(), after.values())
	all = append(all, spoolDifferences("outbox", before.outboxes(), after.outboxes())...)
	return append(all, spoolDifferences("inbox", before.inboxes(), after.inboxes())...)
}

// namedValue is the name and value of a setting.
type namedValue struct {
	name  string
	value any
}

func (c Config) values() []namedValue {
	return []namedValue{
		{"name", c.Name}, {"data_dir", c.DataDir}, {"http", c.HTTP}, {"raft", c.Raft}, {"gossip", c.Gossip},
		{"advertise", c.Advertise}, {"http_names", c.HTTPNames}, {"insecure", c.Insecure},
		{"plain_from", c.Security.PlainFrom}, {"https", c.Security.HTTPS.chain()},
		{"log_format", c.Log.Format}, {"log_level", c.Log.Level}, {"history_size", c.Log.HistoryBytes}, {"history_keep", c.Log.HistoryKeep},
		{"clusters", c.Clusters}, {"network", c.Network},
		{"network.key_file", fmt.Sprint(c.Security.Keys)}, {"network.token_file", string(c.Security.Token)},
		{"the static file", c.Table.Clusters}, {"notify", c.Notify}, {"tests", c.Tests},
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
	if patternText(u.Ignore) != patternText(v.Ignore) {
		return false
	}
	u.Nexthop, u.Filter, u.FinalNames, u.Ignore = v.Nexthop, v.Filter, v.FinalNames, v.Ignore
	return reflect.DeepEqual(u, v)
}

// hasCredentials reports whether the node has a network key or a token. Only then can a reload change the
// insecure setting.
func (c Config) hasCredentials() bool { return c.Security.Keys != nil || c.Security.Token != "" }

func changedSettings(before, after []namedValue) (keys []string) {
	for i, v := range before {
		if !reflect.DeepEqual(v.value, after[i].value) {
			keys = append(keys, v.name)
		}
	}
	return keys
}

// spoolSettings is an outbox or an inbox with its settings.
type spoolSettings struct {
	path   string
	values []namedValue
}

func (c Config) outboxes() (all []spoolSettings) {
	for _, u := range c.Uploaders {
		all = append(all, spoolSettings{u.Spool, []namedValue{
			{"name", u.Name}, {"nexthop", u.Nexthop.String()}, {"filter", patternText(u.Filter)}, {"ignore", patternText(u.Ignore)}, {"final_names", patternText(u.FinalNames)},
			{"ready", u.Ready}, {"settle", u.Settle}, {"after", u.Archive}, {"keep", u.Keep}, {"max_age", u.MaxAge}, {"rate", u.Rate},
			{"send_window", u.SendWindow},
			{"subdirectories", u.Subdirectories}, {"ordered", u.Ordered}, {"watch", u.Watch}, {"cron_time", u.CronTime}, {"max_conn", u.MaxConn}, {"window", u.Window}, {"compress", u.Compress},
		}})
	}
	return all
}

func (c Config) inboxes() (all []spoolSettings) {
	for _, col := range c.Collectors {
		all = append(all, spoolSettings{col.Spool, []namedValue{
			{"cluster", col.Cluster}, {"id", col.ID}, {"address", col.Address}, {"port", col.Port}, {"on_conflict", col.OnConflict},
			{"subdirectories", col.Subdirectories}, {"numbered", col.Numbered}, {"file_mode", col.FileMode}, {"file_group", col.FileGroup}, {"max_file_size", col.MaxFileBytes}, {"reserve", col.ReserveBytes},
		}})
	}
	return all
}

// patternText returns the source text of e, or nil if e is nil.
func patternText(e *regexp.Regexp) any {
	if e == nil {
		return nil
	}
	return e.String()
}

// spoolDifferences lists removed, changed and new outboxes or inboxes, matched by path.
func spoolDifferences(kind string, before, after []spoolSettings) (all []string) {
	find := func(in []spoolSettings, path string) int {
		return slices.IndexFunc(in, func(r spoolSettings) bool { return r.path == path })
	}
	for _, r := range before {
		i := find(after, r.path)
		if i < 0 {
			all = append(all, fmt.Sprintf("%s %s was removed", kind, r.path))
		} else if keys := changedSettings(r.values, after[i].values); len(keys) > 0 {
			all = append(all, fmt.Sprintf("%s %s: %s", kind, r.path, strings.Join(keys, ", ")))
		}
	}
	for _, r := range after {
		if find(before, r.path) < 0 {
			all = append(all, fmt.Sprintf("%s %s was added", kind, r.path))
		}
	}
	return all
}
