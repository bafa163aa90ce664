package config

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const ruleToA = "nexthop: [{match: '', cluster: a}]"

func TestWindowsRejectsTheSettingsThatItLacks(t *testing.T) {
	token := keyring.Token{Scopes: []string{"send:a", "collect:b"}}
	for settings, want := range map[string]Feature{
		"uploaders: [{spool: own, ordered: true, " + ruleToA + "}]":      FeatureOrdered,
		"collectors: [{spool: own, cluster: b, acknowledge: processed}]": FeatureProcessed,
	} {
		_, dir, err := loadSite(t, message.Windows, token, settings)
		if lines := problemLines(t, dir, err); len(lines) != 1 || !strings.HasPrefix(lines[0], "DIR/relay.yaml:3:") || !strings.HasSuffix(lines[0], want.Refusal().Error()) {
			t.Errorf("%s: got %q", settings, lines)
		}
	}
}

func TestWindowsRejectsAMemberButNotAnUnreadableFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "relay.yaml")
	isRejected := func(path string) bool {
		_, err := loadFrom(origin{system: message.Windows}, path, noEnv, Overrides{}, nil)
		return err != nil && strings.Contains(err.Error(), FeatureMember.Refusal().Error())
	}
	if isRejected(file) {
		t.Error("a missing file is called a member")
	}
	mustWrite(t, file, "name: n1\n")
	if !isRejected(file) || !isRejected("") {
		t.Error("a member was accepted")
	}
}

func TestCentreCannotTurnOnWhatWindowsLacks(t *testing.T) {
	ordered := keyring.Token{Holder: "till", Scopes: []string{"send:a"}, SendOptions: map[string]map[string]string{"a": {"ordered": "true"}}}
	processed := keyring.Token{Holder: "till", Scopes: []string{"collect:b"}, Options: map[string][]string{"b": {OptionProcessed}}}
	worker := keyring.Token{Holder: "till", Scopes: []string{"collect:b"}, Options: map[string][]string{"b": {OptionWorker}}}
	for _, tc := range []struct {
		token                  keyring.Token
		settings, want, remedy string
	}{
		{ordered, "", "unmet(send:a,true)", "a,no-ordered"},
		{ordered, "uploaders: [{spool: own, " + ruleToA + "}]", "own[a] unmet(send:a,true)", "a,no-ordered"},
		{processed, "", "unmet(collect:b,true)", "b,no-processed"},
		{worker, "", "unmet(collect:b,true)", "b,no-worker"},
	} {
		c, dir, err := loadSite(t, message.Windows, tc.token, withBaseDir+tc.settings)
		if got := describeSpools(c, dir); err != nil || got != tc.want {
			t.Fatalf("got %s, %v; want %s", got, err, tc.want)
		}
		if p := c.Unmet[0].Problem; !strings.Contains(p.Message, "not supported on Windows") || !strings.Contains(p.Remedy, tc.remedy) {
			t.Errorf("the problem is %s", p)
		}
		if len(c.Uploaders) > 0 && c.Uploaders[0].Ordered {
			t.Error("the outbox is ordered")
		}
	}
	c, _, err := loadSite(t, message.Windows, ordered, "uploaders: [{copy: own, "+ruleToA+"}]")
	if err != nil || len(c.Unmet) > 0 || c.Uploaders[0].Ordered {
		t.Errorf("a copied directory ignores ordered on every system; got %+v, %v", c.Unmet, err)
	}
}

func TestOutboxOnWindowsArchivesForAWeekUnlessToldOtherwise(t *testing.T) {
	const week = 7 * 24 * time.Hour
	entry := func(settings string) string { return "uploaders: [{" + settings + ", " + ruleToA + "}]" }
	for _, tc := range []struct {
		settings, archive string
		keep              time.Duration
	}{
		{entry("spool: own"), "data/archives/*", week},
		{withBaseDir, "data/archives/*", week},
		{entry("spool: own, after: {keep: 2d}"), "data/archives/*", 48 * time.Hour},
		{entry("spool: own, after: delete"), "", 0},
		{entry("spool: own, after: {archive: sent}"), "sent", 0},
		{entry("spool: own, after: {archive: sent, keep: 1d}"), "sent", 24 * time.Hour},
		{"managed: {base_dir: srv, archive: sent}", "sent", 0},
		{entry("copy: own"), "", 0},
	} {
		c, dir, err := loadSite(t, message.Windows, keyring.Token{Scopes: []string{"send:a"}}, tc.settings, "sent")
		if err != nil {
			t.Fatalf("%s: %v", tc.settings, err)
		}
		u := c.Uploaders[0]
		if matches, _ := filepath.Match(tc.archive, strings.TrimPrefix(u.Archive, dir+"/")); !matches || u.Keep != tc.keep {
			t.Errorf("%s: got the archive %q with keep %s", tc.settings, u.Archive, u.Keep)
		}
	}
	c, _, err := loadSite(t, message.Unix, keyring.Token{Scopes: []string{"send:a", "send:b"}}, withBaseDir+entry("spool: own"))
	if err != nil || c.Uploaders[0].Archive != "" || c.Uploaders[1].Archive != "" {
		t.Errorf("on Linux: %+v, %v", c.Uploaders, err)
	}
}

func TestRecordOfACopiedDirectoryIgnoresCaseOnlyOnWindows(t *testing.T) {
	for system, want := range map[message.System]bool{message.Windows: true, message.Unix: false} {
		c := Config{source: source{system: system}}
		if got := c.DefaultSpoolOf(`D:\Data`) == c.DefaultSpoolOf(`d:\data`); got != want {
			t.Errorf("system %v: the records are the same: %v", system, got)
		}
	}
}

func TestCopiedFileOnWindowsRestsForAMinuteByDefault(t *testing.T) {
	for _, tc := range []struct {
		system   message.System
		settings string
		want     time.Duration
	}{
		{message.Windows, "copy: own", time.Minute},
		{message.Windows, "copy: own, settle: 1s", time.Second},
		{message.Windows, "spool: own", defaultSettle},
		{message.Unix, "copy: own", defaultSettle},
	} {
		c, _, err := loadSite(t, tc.system, keyring.Token{Scopes: []string{"send:a"}}, "uploaders: [{"+tc.settings+", "+ruleToA+"}]")
		if err != nil || c.Uploaders[0].Settle != tc.want {
			t.Errorf("%+v: got %+v, %v", tc, c.Uploaders, err)
		}
	}
}
