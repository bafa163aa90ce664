package config

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestTreeIsChecked(t *testing.T) {
	t.Parallel()
	const inbox, sender = "collectors: [ { cluster: x, tree: true, %s } ]", "uploaders: [ { nexthop: ext, tree: true, %s } ]"
	for _, c := range []struct{ entry, settings, want string }{
		{inbox, "spool: a, by_sender: true", ""},
		{inbox, "spool: a, on_conflict: suffix", "contradicts tree"},
		{inbox, "spool: a, subdirectories: false", "contradicts tree"},
		{inbox, "spool: a, numbered: true", "contradicts tree"},
		{inbox, "spool: a, acknowledge: processed", "contradicts tree"},
		{inbox, "spool: .", "a sender could replace it"},
		{inbox, "spool: home", "is inside the inbox"},
		{sender, "copy: a", ""},
		{sender, "copy: home", ""},
		{sender, "copy: a, subdirectories: false", "contradicts tree"},
		{sender, "spool: a", "only to an entry with copy"},
	} {
		dir := t.TempDir()
		mustMkdir(t, filepath.Join(dir, "a"))
		mustMkdir(t, filepath.Join(dir, "home"))
		_, err := loadText(t, dir, "data_dir: home/.state\n"+fmt.Sprintf(c.entry, c.settings))
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.settings, err, c.want)
		}
	}
}

func TestCentreCannotSetTree(t *testing.T) {
	if CheckInboxOptions(OptionsByCluster{"x": {OptionTree}}) == nil || CheckSendOptions(SendOptions{"x": {OptionTree: "true"}}, false) == nil {
		t.Error("a token can carry tree")
	}
	if defaultCollector().withOptions(append(InboxOptionNames(), OptionTree)).Tree {
		t.Error("the options of a token have turned tree on")
	}
}
