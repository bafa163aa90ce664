package config

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestResultsIsChecked(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		"on_conflict: replace":   "",
		"on_conflict: reject":    "",
		"subdirectories: false":  "subdirectories: false contradicts results",
		"tree: true":             "tree contradicts results",
		"by_sender: true":        "by_sender contradicts results",
		"numbered: true":         "numbered contradicts results",
		"worker: true":           "worker contradicts results",
		"acknowledge: processed": "acknowledge: processed contradicts results",
	} {
		dir := t.TempDir()
		mustMkdir(t, filepath.Join(dir, "a"))
		c, err := loadText(t, dir, "data_dir: state\ncollectors: [ { cluster: x, spool: a, results: true, "+settings+" } ]")
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", settings, err, want)
		}
		if err == nil && !c.Collectors[0].Subdirectories {
			t.Errorf("%s: results does not imply subdirectories", settings)
		}
	}
	for option, isValid := range map[string]bool{OptionReplace: true, OptionBySender: false, OptionProcessed: false, OptionWorker: false} {
		if err := CheckInboxOptions(OptionsByCluster{"x": {OptionResults, option}}); (err == nil) != isValid {
			t.Errorf("the centre's results and %s: %v", option, err)
		}
	}
}

func TestCopiedDirectoryThatIncludesAnInboxIsWarnedOf(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ inbox, settings, want string }{
		{"films/mp4", "subdirectories: true", "exclude=/mp4/"},
		{"films", "subdirectories: true", "with the option match"},
		{"films/mp4", "subdirectories: true, match: '*.mkv'", "matches no result"},
		{"films/mp4", "subdirectories: true, exclude: /mp4/", ""},
		{"films/mp4", "subdirectories: false", ""},
		{"mp4", "subdirectories: true", ""},
	} {
		dir := t.TempDir()
		for _, name := range []string{"films", "films/mp4", "mp4"} {
			mustMkdir(t, filepath.Join(dir, name))
		}
		const format = "data_dir: state\nuploaders: [ { copy: films, nexthop: [ { match: '', cluster: videos } ], %s } ]\n" +
			"collectors: [ { cluster: done, spool: %s, results: true } ]"
		cfg, err := loadText(t, dir, fmt.Sprintf(format, c.settings, c.inbox))
		if err != nil {
			t.Fatal(err)
		}
		if got := cfg.SelectionWarnings(); (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
