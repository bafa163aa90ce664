package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestWebhooksAreRead(t *testing.T) {
	dir := configDir(t)
	nodetest.MustWrite(t, filepath.Join(dir, "hook"), "http://127.0.0.1:2/SECRET\n")
	for _, text := range []string{
		"notify: [{url: http://127.0.0.1:1/SECRET?a=b&c=d}, {url_file: hook, text_only: true}]",
		"notify:\n  - url: http://127.0.0.1:1/SECRET?a=b&c=d\n  - { url_file: hook, text_only: true }",
	} {
		c := mustLoad(t, dir, text)
		want := []Webhook{{URL: "http://127.0.0.1:1/SECRET?a=b&c=d"}, {URL: "http://127.0.0.1:2/SECRET", URLFile: filepath.Join(dir, "hook"), TextOnly: true}}
		if !slices.Equal(c.Notify, want) {
			t.Errorf("%s: got %q and %q", text, string(c.Notify[0].URL), string(c.Notify[1].URL))
		}
		if printed := fmt.Sprintf("%v %+v %#v %v", c, c, c, Differences(Config{}, c)); strings.Contains(printed, "SECRET") {
			t.Errorf("the URL is printed: %s", printed)
		}
	}
}

func TestWebhookErrorsNameTheCauseButNotTheURL(t *testing.T) {
	dir := configDir(t)
	nodetest.MustWrite(t, filepath.Join(dir, "hook"), "SECRET\n")
	mustWrite(t, filepath.Join(dir, "public"), "http://127.0.0.1/SECRET\n")
	if err := os.Chmod(filepath.Join(dir, "public"), 0o644); err != nil {
		t.Fatal(err)
	}
	cases := map[string]string{
		"[{url: '127.0.0.1/SECRET'}]":                                     "does not start with https://",
		"[{url: 'ftp://127.0.0.1/SECRET'}]":                               "does not start with https://",
		"[{url: 'http:///SECRET'}]":                                       "has no host",
		"[{url: 'http://127.0.0.1:99999/SECRET'}]":                        "has a port outside",
		"[{url: 'http://127.0.0.1/SECRET%zz'}]":                           "percent escape",
		"[{url: 'http://127.0.0.1/SECRET x'}]":                            "white space",
		"[{url: 'http://[::1]/SECRET'}, {url: 'http://[::1]/SECRET'}]":    "notify[1] has the same URL as notify[0]",
		"[{url: 'http://127.0.0.1/SECRET', url_file: hook}]":              "cannot be combined",
		"[{url_file: 'http://127.0.0.1/SECRET'}]":                         "url_file is a URL",
		"[{url_file: hook}]":                                              "does not start with https://",
		"[{url_file: none}]":                                              "cannot be read",
		"[{}]":                                                            "url is missing",
		"http://127.0.0.1/SECRET":                                         "write each webhook as in",
		"[http://127.0.0.1/SECRET]":                                       "write each webhook as in",
		"[{'http://127.0.0.1/SECRET': 1}]":                                "write each webhook as in",
		"[{url:http://127.0.0.1/SECRET}]":                                 "",
		"[{url: 'http://127.0.0.1/', format: 'http://127.0.0.1/SECRET'}]": "the format of notify[0] is unknown",
		"[{url: 'http://127.0.0.1/', format: ntfy, text_only: true}]":     "cannot be combined with the format ntfy",
		"[{text_only: 'http://127.0.0.1/SECRET'}]":                        "write each webhook as in",
		"{url: 'http://127.0.0.1/SECRET'}":                                "use a list",
		"[{url: 'http://127.0.0.1/SECRET}]":                               "invalid YAML",
		"[{url: 'http://127.0.0.1/' SECRET}]":                             "invalid YAML",
	}
	if runtime.GOOS != "windows" {
		cases["[{url_file: public}]"] = "accessible to other users"
	}
	for value, want := range cases {
		_, err := loadText(t, dir, "notify: "+value)
		if text := fmt.Sprint(err); want != "" && !strings.Contains(text, want) || strings.Contains(text, "SECRET") {
			t.Errorf("%s: got %s, want %q", value, text, want)
		}
	}
}

func TestPublicWebhookURLCausesAWarning(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("file modes do not apply")
	}
	c := mustLoad(t, configDir(t), "notify: [{url: 'http://127.0.0.1/SECRET'}]")
	for mode, want := range map[os.FileMode]bool{0o644: true, 0o640: false} {
		if err := os.Chmod(c.File, mode); err != nil {
			t.Fatal(err)
		}
		if got := c.FindWarnings().Error(); strings.Contains(got, "can read the URL of notify[0]") != want || strings.Contains(got, "SECRET") {
			t.Errorf("mode %v: got %s", mode, got)
		}
	}
}

func TestOneSilentAfterIsEnough(t *testing.T) {
	for text, want := range map[string]string{ // the node's duration, then each webhook's
		"silent_after: 18h": "18",
		"silent_after: 18h\nnotify: [{url: 'http://a'}, {url: 'http://b', silent_after: 0s}]":                    "18 18 0",
		"notify: [{url: 'http://a', silent_after: 3d}, {url: 'http://b', silent_after: 18h}, {url: 'http://c'}]": "18 72 18 0",
		"silent_after: 0s\nnotify: [{url: 'http://a', silent_after: 18h}]":                                       "0 18",
	} {
		c := mustLoad(t, configDir(t), text)
		got := fmt.Sprint(c.AllowedSilence().Hours())
		for _, w := range c.Notify {
			got += fmt.Sprint(" ", w.SilentAfter.Hours())
		}
		if got != want {
			t.Errorf("%s: got %s hours, want %s", text, got, want)
		}
	}
	for _, text := range []string{"silent_after: -1h", "silent_after: 1h\nnetwork: { servers: ['http://a:1'] }"} {
		if _, err := loadText(t, configDir(t), text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

const soleMember = "network: { bootstrap_expect: 1 }\n"

func TestExpectIsRead(t *testing.T) {
	c := mustLoad(t, configDir(t), soleMember+`expect:
  - { name: nightly, cluster: sales, match: 'sales*.csv', from: 'shop-*', window: '22:00-06:00 Europe/Berlin' }
  - { cluster: alarms, from: [depot, 'shop-?'], every: 15m }`)
	want := []Expectation{
		{Name: "nightly", Cluster: "sales", Match: "sales*.csv", From: []string{"shop-*"}, Window: []string{"22:00-06:00 Europe/Berlin"}},
		{Name: "alarms", Cluster: "alarms", From: []string{"depot", "shop-?"}, Every: 15 * time.Minute},
	}
	if !reflect.DeepEqual(c.Expect, want) {
		t.Errorf("got %+v", c.Expect)
	}
}

func TestExpectErrors(t *testing.T) {
	dir := configDir(t)
	for entries, want := range map[string]string{
		"{ every: 1m }":                                        "cluster is missing",
		"{ cluster: 'a b', every: 1m }":                        `cluster "a b" is not a valid name`,
		"{ cluster: c, name: 'a b', every: 1m }":               `name "a b" is not a valid name`,
		"{ cluster: c }":                                       "window or every is missing",
		"{ cluster: c, every: 1m, window: Mon }":               "cannot be combined",
		"{ cluster: c, every: 0s }":                            "every is out of range",
		"{ cluster: c, every: 63d }":                           "every is out of range",
		"{ cluster: c, window: '22:00-06:00 Berlin' }":         "unknown time zone",
		"{ cluster: c, window: [] }":                           "window never closes",
		"{ cluster: c, window: '00:00-13:00,12:00-01:00' }":    "window never closes",
		"{ cluster: c, every: 1m, match: 'a[' }":               "unclosed [",
		"{ cluster: c, every: 1m, from: 'a[' }":                "not a name or a pattern",
		"{ cluster: c, every: 1m, from: 'a b' }":               "not a name or a pattern",
		"{ cluster: c, every: 1m, from: [] }":                  "from names no sender",
		"{ cluster: c, every: 1m }, { cluster: c, every: 2m }": "a second entry with the name",
		strings.Repeat("{}, ", 100) + "{}":                     "expect has 101 entries",
	} {
		if _, err := loadText(t, dir, soleMember+"expect: [ "+entries+" ]"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80s: got %v, want %q", entries, err, want)
		}
	}
	_, err := loadText(t, dir, "network: { servers: [ '127.0.0.1:1' ] }\nexpect: [ { cluster: c, every: 1m } ]")
	if !strings.Contains(fmt.Sprint(err), "expect works only on a member") {
		t.Errorf("on a client node: got %v", err)
	}
}

func TestExpectWarnings(t *testing.T) {
	for settings, want := range map[string]string{
		"expect: [ { cluster: c, every: 1m, match: '^sales' } ]":          "looks like a regular expression",
		"expect: [ { cluster: c, every: 1m, match: '*.csv,*.txt' } ]":     "looks like a list",
		"expect: [ { cluster: c, window: [Sat,Sun Asia/Tokyo] } ]":        "an entry without a time zone",
		"history_size: 0\nexpect: [ { cluster: c, every: 1m } ]":          "the file history, which is off",
		"history_keep: 1d\nexpect: [ { cluster: c, window: 'Mon UTC' } ]": "but history_keep is 24h",
	} {
		if got := mustLoad(t, configDir(t), soleMember+settings).Warnings.Error(); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", settings, got, want)
		}
	}
}
