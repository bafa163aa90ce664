package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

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
