package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCopiedDirectoryIsChecked(t *testing.T) {
	t.Parallel()
	entry := func(settings, cluster string) string {
		return "{ " + settings + ", nexthop: [ { match: '', cluster: " + cluster + " } ] },"
	}
	for _, c := range []struct{ uploaders, want string }{
		{entry("copy: b", "x"), ""},
		{entry("copy: a", "x"), ""},
		{entry("copy: a/x", "y"), ""},
		{entry("copy: a/x", "x"), "endless loop"},
		{entry("copy: a/x/sub", "x"), "endless loop"},
		{entry("copy: a, subdirectories: true", "x"), "endless loop"},
		{entry("copy: a/x", "y") + entry("copy: y", "x"), "endless loop"},
		{"{ copy: a/x, nexthop: ext }", "endless loop"},
		{entry("copy: b", "x") + entry("spool: b", "y"), "overlaps the outbox"},
		{entry("copy: b, spool: b", "x"), "overlaps the outbox"},
		{entry("copy: b", "x") + entry("copy: b", "y"), "copied twice"},
		{entry("copy: a, subdirectories: true", "y") + entry("copy: a/x/sub", "z"), ""},
		{entry("copy: a, subdirectories: true", "y") + entry("copy: a/x/sub", "x"), "endless loop"},
		{entry("copy: data", "x"), "its own state"},
		{entry("copy: .", "x"), ""}, // the node leaves its own files out
		{entry("copy: missing", "x"), "does not exist"},
		{entry("copy: b, ordered: true", "x"), "contradicts copy"},
		{entry("copy: b, after: { archive: a }", "x"), "contradicts copy"},
		{entry("spool: b, send_existing: true", "x"), "only to an entry with copy"},
		{entry("spool: b, needs_record: true", "x"), "only to an entry with copy"},
		{entry("spool: b, copy_buffer: 1GiB", "x"), "only to an entry with copy"},
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, "relay.yaml")
		err := os.WriteFile(file, []byte("data_dir: data\ncollectors: [ { cluster: x, spool: a/x, subdirectories: true }, { cluster: y, spool: y } ]\nuploaders: [ "+c.uploaders+" ]"), 0o600)
		for _, sub := range []string{"a/x/sub", "b", "y", "data"} {
			err = errors.Join(err, os.MkdirAll(filepath.Join(dir, sub), 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err = Load(file, func(string) string { return "" }, Overrides{}); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.uploaders, err, c.want)
		}
	}
}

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
