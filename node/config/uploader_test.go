package config

import (
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestSettleUnseen(t *testing.T) {
	for settle, want := range map[time.Duration]time.Duration{
		defaultUploader().Settle: time.Minute,
		time.Second:              time.Minute,
		time.Millisecond:         10 * time.Second,
		30 * time.Second:         30 * time.Second,
		time.Hour:                time.Hour,
	} {
		if got := (Uploader{Settle: settle}).SettleUnseen(); got != want {
			t.Errorf("settle %v: got %v, want %v", settle, got, want)
		}
	}
}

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

func TestSendWindowsAreLimited(t *testing.T) {
	spans := func(n int) string { return "'" + strings.Repeat("01:00-02:00,", n-1) + "03:00-04:00'" }
	for windows, rejected := range map[string]bool{
		spans(200): false,
		spans(201): true,
		"[" + spans(100) + ", " + spans(101) + "]":  true,
		"[" + strings.Repeat("Mon, ", 200) + "Tue]": true,
	} {
		var problems Problems
		Uploader{SendWindow: readAs(t, false, "uploaders: [ { send_window: "+windows+" } ]").config.Uploaders[0].SendWindow}.
			checkSendWindow(Config{}.checker(&problems, "uploaders[0]"))
		if rejected != (len(problems) == 1 && strings.Contains(problems.Error(), "send_window has more than 200 windows; merge")) || !rejected && len(problems) > 0 {
			t.Errorf("%.40s: %v", windows, problems)
		}
	}
}

func TestLocalFollowsTZOrIsRejected(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not use TZ")
	}
	t.Setenv("TZ", "JST-9")
	schedule, err := ParseCron("0 0 22 * * * Local")
	if err != nil {
		t.Fatal(err)
	}
	if next := schedule.Next(cronEpoch); next.Sub(cronEpoch) != 13*time.Hour {
		t.Errorf("22:00 in Japan is at %v", next)
	}

	t.Setenv("TZ", "Asia/Tokio")
	var problems Problems
	Uploader{SendWindow: []string{"22:00-06:00 Local", "Mon Asia/Tokyo"}}.checkSendWindow(Config{}.checker(&problems, "uploaders[0]"))
	_, err = ParseCron("0 0 22 * * * Local")
	const want = `the variable TZ has "Asia/Tokio"`
	if len(problems) != 1 || !strings.Contains(problems.Error(), want) || err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("send_window: %v; cron_time: %v", problems, err)
	}
}
