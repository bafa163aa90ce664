package config

import (
	"strings"
	"testing"
)

func TestSendWindowWarnings(t *testing.T) {
	for settings, want := range map[string]string{
		"max_age: 1h": "",
		"send_window: '00:00-24:00', max_age: 1h":         "",
		"send_window: '22:00-06:00', max_age: 17h":        "",
		"send_window: '22:00-06:00', max_age: 16h":        "closed for up to 16h0m0s",
		"send_window: 'Mon-Fri 22:00-06:00', max_age: 2d": "closed for up to 64h0m0s",
		"send_window: Mon, max_age: 2d":                   "closed for up to 144h0m0s",
		"send_window: [Sat, Sun UTC]":                     "",
		"send_window: [Sat UTC, Sun Asia/Tokyo]":          "",
		"send_window: [Sat,Sun Asia/Tokyo]":               "an entry without a time zone",
	} {
		c := mustLoad(t, configDir(t), `uploaders: [ { spool: out, nexthop: '"c1"', `+settings+" } ]")
		if got := c.Warnings.Error(); strings.Contains(got, "send_window") != (want != "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", settings, got, want)
		}
	}
}
