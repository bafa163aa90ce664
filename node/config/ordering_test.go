package config

import (
	"strings"
	"testing"
)

func TestSettingsThatContradictOrderAreRejected(t *testing.T) {
	const rule = `nexthop: '"c1"', `
	for _, c := range []struct{ uploader, collector, want string }{
		{rule + "ready: rename, max_conn: 4, watch: false", "on_conflict: suffix", ""},
		{"nexthop: [ { match: a, cluster: c1 }, { match: b, cluster: c1, priority: high } ]", "", "priority contradicts ordered: an urgent file would overtake"},
		{rule + "max_age: 1h", "", "max_age contradicts ordered"},
		{rule + "subdirectories: true", "", "subdirectories contradicts ordered"},
		{rule + "ready: done-file", "", "done-file contradicts ordered"},
		{rule, "subdirectories: true", "subdirectories contradicts numbered"},
		{rule, "on_conflict: replace", "on_conflict: replace contradicts numbered"},
		{rule, "on_conflict: reject", "on_conflict: reject contradicts numbered"},
	} {
		dir := configDir(t)
		_, err := loadText(t, dir, "name: n1\nnetwork: { static: static.yaml }\n"+
			"uploaders: [ { spool: out, ordered: true, "+c.uploader+" } ]\ncollectors: [ { cluster: c1, spool: in, numbered: true, "+c.collector+" } ]\n")
		lines := problemLines(t, dir, err)
		if c.want == "" && len(lines) > 0 || c.want != "" && (len(lines) != 1 || !strings.Contains(lines[0], c.want)) {
			t.Errorf("%s; %s: got %q, want %q", c.uploader, c.collector, lines, c.want)
		}
	}
}
