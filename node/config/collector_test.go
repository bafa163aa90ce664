package config

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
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

func TestCopiedDirectoryThatIncludesAnInboxWithoutTagsIsWarnedOf(t *testing.T) {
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
			"collectors: [ { cluster: done, spool: %s } ]"
		cfg, err := loadText(t, dir, fmt.Sprintf(format, c.settings, c.inbox))
		if err != nil {
			t.Fatal(err)
		}
		if got := cfg.SelectionWarnings(); len(got) > 0 && SupportsProcessed(dir) {
			t.Errorf("%+v with tags: got %v", c, got)
		}
		cfg.source.system = message.Windows
		if got := cfg.SelectionWarnings(); (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func skipWithoutTags(t *testing.T) {
	t.Helper()
	if !SupportsProcessed(t.TempDir()) {
		t.Skip("extended attributes")
	}
}

func TestWorkerImpliesProcessedAndModeOne(t *testing.T) {
	skipWithoutTags(t)
	c := mustLoad(t, configDir(t), `
clusters: { a.b: { failover_after: 5s }, stated: { mode: all }, other: { failover_after: 5s } }
collectors: [ { cluster: a.b, spool: in, worker: true }, { cluster: stated, spool: in2, worker: true } ]`)
	if got := c.Collectors[0].Acknowledge; got != AcknowledgeProcessed {
		t.Errorf("a worker acknowledges %s files", got)
	}
	for i, want := range []fsm.Mode{fsm.ModeOne, fsm.ModeAll, fsm.ModeAll} {
		if got := c.Clusters[i]; got.Mode != want {
			t.Errorf("%s has the mode %s, want %s", got.Name, got.Mode, want)
		}
	}
}

func TestWorkerIsChecked(t *testing.T) {
	for setting, want := range map[string]string{
		"acknowledge: published": "published contradicts worker",
		"on_conflict: replace":   "worker contradicts on_conflict",
		"tree: true":             "worker contradicts tree",
	} {
		_, err := loadText(t, configDir(t), "collectors: [ { cluster: x, spool: in, worker: true, "+setting+" } ]")
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", setting, err, want)
		}
	}
}

func TestOwnWorkerAgreesWithTheToken(t *testing.T) {
	skipWithoutTags(t)
	for _, options := range [][]string{{OptionWorker}, {OptionProcessed, OptionWorker}} {
		token := keyring.Token{Holder: "depot", Scopes: []string{"collect:b"}, Options: OptionsByCluster{"b": options}, Revision: 1}
		c, _, err := loadSite(t, message.ThisSystem, token, "collectors: [ { cluster: b, spool: own, worker: true } ]")
		if err != nil || len(c.Overridden)+len(c.OwnOptions) > 0 {
			t.Errorf("%v: overridden %v, own options %v, %v", options, c.Overridden, c.OwnOptions, err)
		}
	}
}
