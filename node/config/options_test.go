package config

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// A setting that the file's reader knows must be an option, or be listed here.
func TestEverySimpleSettingIsAnOption(t *testing.T) {
	for _, s := range []Schema{OutboxSchema(), InboxSchema(), WebhookSchema(), ExpectSchema()} {
		r := newReader("")
		s.read(fileReader{reader: r, c: &Config{}}, r.document([]byte("- { unheard_of: 1 }")), s.List)
		_, known, _ := strings.Cut(r.problems.Error(), "valid settings here: ")
		left := map[string]bool{}
		for name := range strings.SplitSeq(known, ", ") {
			left[name] = true
		}
		for _, name := range s.Names() {
			if !left[name] && s.parents[name] == "" {
				t.Errorf("%s has no setting %s", s.List, name)
			}
			delete(left, name)
		}
		for _, name := range append(s.reserved, "spool", "nexthop") {
			delete(left, name)
		}
		if len(left) > 0 {
			t.Errorf("%s lacks the options %v", s.List, left)
		}
	}
}

func TestValuesOfOptionsStayText(t *testing.T) {
	for _, value := range []string{`a, b`, `x", cluster: y`, `'q'`, `\d{1,3}`, `} # ä`, `null`, `007`, `*x: &y`, "a\u00a0b"} {
		words, splitErr := SplitOptions(strings.Join(Options{"match": value}.Words(), ","))
		parsed, parseErr := ExpectSchema().Parse(words)
		c, err := ExpectSchema().decode(parsed)
		if err != nil || !maps.Equal(c.Expect[0].Options(), Options{"match": value}) {
			t.Errorf("%s: got %+v, %v, %v, %v", value, c.Expect, splitErr, parseErr, err)
		}
	}
}

func TestSendersWithACommaAreRejected(t *testing.T) {
	if _, err := ExpectSchema().Parse([]string{"from=shop-{1,2}"}); err != nil {
		t.Errorf("a pattern is rejected: %v", err)
	}
	for _, words := range [][]string{{"from=a", "shop-2"}, {"from=a,shop-2"}} {
		if _, err := ExpectSchema().Parse(words); err == nil || !strings.Contains(err.Error(), repeatFrom) {
			t.Errorf("%q: got %v", words, err)
		}
	}
}

func TestCentreSetsOnlyItsOwnSettings(t *testing.T) {
	for want, options := range map[string]Options{
		"can set only":   {"after": "archive:/etc"},
		"too low":        {"rate": "5/s"},
		"end in /s":      {"rate": "1MB/s, spool: /etc"},
		"send_window":    {"send_window": "at night"},
		"subdirectories": {"ordered": "true"},
		"<nil>":          {"ordered": "", "send_window": "Sat,Sun; 22:00-06:00"},
	} {
		if err := CheckSendOptions(SendOptions{"sales": options}, true); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %s", options, err, want)
		}
	}
}

func TestFileWinsOverEachSendOption(t *testing.T) {
	token := keyring.Token{ID: "t", Scopes: []string{"send:sales"}, SendOptions: SendOptions{"sales": {"rate": "2KB/s", "ordered": "true", "send_window": "Sun"}}}
	entry := func(cluster, settings string) string {
		return "uploaders: [ { spool: own, nexthop: [ { match: '', cluster: " + cluster + " } ]" + settings + " } ]\n"
	}
	describe := func(c Config) string {
		if u := c.Uploaders[0]; u.HasCentralWindow != (len(u.SendWindow) > 0) { // no entry has a window of its own
			t.Errorf("HasCentralWindow is %t with the window %v", u.HasCentralWindow, u.SendWindow)
		}
		return fmt.Sprint(c.Uploaders[0].Rate, c.Uploaders[0].Ordered, c.Uploaders[0].SendWindow, c.Overridden)
	}
	for settings, want := range map[string]string{
		withBaseDir:                           "2000 true [Sun] []",
		entry("sales", ""):                    "2000 true [Sun] []",
		entry("sales", ", rate: 2KB/s"):       "2000 true [Sun] []",
		entry("sales", ", rate: 0"):           "0 true [Sun] [sales]",
		entry("sales", ", max_age: 1h"):       "2000 false [] [sales]",
		entry("[sales, other]", ""):           "0 false [] [sales]",
		entry("sales", "") + "managed: false": "0 false [] [sales]",
	} {
		c, _ := mustLoadSite(t, token, settings)
		if got, again := describe(c), describe(c.WithRights(token)); got != want || again != want {
			t.Errorf("%s: got %s and %s, want %s", settings, got, again, want)
		}
		plain := keyring.Token{ID: "t", Scopes: token.Scopes}
		if fresh, _ := mustLoadSite(t, plain, settings); describe(c.WithRights(plain)) != describe(fresh) {
			t.Errorf("%s: withdrawn options leave %s", settings, describe(c.WithRights(plain)))
		}
	}
	token.SendOptions = SendOptions{"sales": {"after": "archive:/etc"}}
	if got := describeSpools(mustLoadSite(t, token, withBaseDir)); got != "unmet(send:sales,true)" {
		t.Errorf("a token with a path: got %s", got)
	}
}

func TestChosenOptionsReadAsTheyWereTyped(t *testing.T) {
	for _, typed := range []string{"", "max_age=30d", "max_age=36h", "exclude_from=" + filepath.Join(t.TempDir(), "excludes"), "rate=2MB/s subdirectories", "ignore=^a max_age=2h name=lab previous_versions=0B rate=128KB/s watch=false"} {
		o, err := OutboxSchema().Parse(strings.Fields(typed))
		if err != nil {
			t.Fatal(err)
		}
		c, err := OutboxSchema().decode(o)
		if got := strings.Join(c.Uploaders[0].ChosenOptions(), " "); err != nil || got != typed {
			t.Errorf("got %q and %v, want %q", got, err, typed)
		}
	}
	inbox := defaultCollector().withOptions([]string{OptionReplace})
	inbox.Port = 10100
	inbox.FileMode = 0o644
	inbox.MaxFileBytes = 2 << 30
	if got := strings.Join(inbox.ChosenOptions(), " "); got != "replace file_mode=0644 max_file_size=2GiB" {
		t.Errorf("got %q", got)
	}
}
