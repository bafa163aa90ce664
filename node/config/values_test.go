package config

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "1048576": 1 << 20, "500KB": 500_000, "500 kb": 500_000, "2GiB": 2 << 30, "1TB": 1e12, "7B": 7, "010KB": 10_000, "8388607TiB": 8388607 << 40,
	} {
		if got, err := parseSize(text); err != nil || got != want {
			t.Errorf("parseSize(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "-1", "1.5GiB", "1K", "GiB", "1  GiB", "8388608TiB", "99999999999999999999", "1GiBs", "0x10"} {
		if got, err := parseSize(text); err == nil {
			t.Errorf("parseSize(%q) = %d, want an error", text, got)
		}
	}
}

func TestParseFileMode(t *testing.T) {
	for text, want := range map[string]fs.FileMode{"0640": 0o640, "640": 0o640, "0o644": 0o644, "777": 0o777} {
		if got, err := parseFileMode(text); err != nil || got != want {
			t.Errorf("parseFileMode(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0888", "1777", "rw-", "-640"} {
		if got, err := parseFileMode(text); err == nil {
			t.Errorf("parseFileMode(%q) = %v, want an error", text, got)
		}
	}
}

func TestHosts(t *testing.T) {
	for host, want := range map[string]string{ // host, loopback, every interface
		"127.0.0.1": "hl", "127.9.9.9": "hl", "::1": "hl", "::ffff:127.0.0.1": "hl", "localhost": "hl", "LOCALHOST": "hl",
		"0.0.0.0": "he", "::": "he", "": "e", "10.0.0.1": "h", "fe80::1%eth0": "h", "n1": "h", "a.b-c.example.": "h", "my_host": "h",
		"10.0.0.300": "", "1.2.3": "", "-a": "", "a..b": "", "a b": "", "[::1]": "", "a:1": "", strings.Repeat("a", 300): "",
	} {
		got := ""
		if isHost(host) {
			got += "h"
		}
		if IsLoopback(host) {
			got += "l"
		}
		if isEveryInterface(host) {
			got += "e"
		}
		if got != want {
			t.Errorf("%q is %q, want %q", host, got, want)
		}
	}
}

func TestListenerConflicts(t *testing.T) {
	for _, tc := range []struct {
		a, b  Listener
		clash bool
	}{
		{Listener{Host: "127.0.0.1", Port: 1}, Listener{Host: "127.0.0.1", Port: 1}, true},
		{Listener{Host: "127.0.0.1", Port: 1}, Listener{Host: "127.0.0.1", Port: 2}, false},
		{Listener{Host: "127.0.0.1", Port: 1}, Listener{Host: "127.0.0.2", Port: 1}, false},
		{Listener{Host: "127.0.0.1", Port: 1}, Listener{Host: "localhost", Port: 1}, true},
		{Listener{Host: "0.0.0.0", Port: 1}, Listener{Host: "10.0.0.1", Port: 1}, true},
		{Listener{Host: "", Port: 0}, Listener{Host: "", Port: 0}, false},
	} {
		if tc.a.conflicts(tc.b) != tc.clash || tc.b.conflicts(tc.a) != tc.clash {
			t.Errorf("%s and %s: want %v", tc.a, tc.b, tc.clash)
		}
	}
}

func TestClosestMatch(t *testing.T) {
	keys := []string{"name", "max_conn", "cron_time", "spool", "nexthop", "after", "ready"}
	for text, want := range map[string]string{
		"nmae": "name", "maxConn": "max_conn", "cron-time": "cron_time", "next_hop": "nexthop", "spol": "spool",
		"frobnicate": "", "": "", "x": "", strings.Repeat("name", 50): "",
	} {
		if got := closestMatch(text, keys); got != want {
			t.Errorf("nearest(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestQuoteTruncatesAndEscapes(t *testing.T) {
	if got := quote("a\nb\x1b[31m"); got != `"a\nb\x1b[31m"` {
		t.Errorf("quote = %s", got)
	}
	if got := quote(strings.Repeat("é", 100)); got != `"`+strings.Repeat("é", 40)+`…"` {
		t.Errorf("quote = %s", got)
	}
}

func TestManualListsTheLimits(t *testing.T) {
	page, err := os.ReadFile("../../deploy/manual/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{
		fmt.Sprintf("| Configuration, static file | %d MiB |", maxFileBytes>>20),
		fmt.Sprintf("| Nesting | %d levels |", maxNesting),
		fmt.Sprintf("| Expression in `nexthop` | %d KiB |", routing.MaxExpressionBytes>>10),
		fmt.Sprintf("| Name | %d bytes |", spool.MaxNameBytes),
		fmt.Sprintf("(../tasks/services.md#directories) | %d bytes |", spool.MaxPathBytes),
		fmt.Sprintf("| Directories in a path | %d |", spool.MaxDepth),
	} {
		if !strings.Contains(string(page), row) {
			t.Errorf("the manual does not list %s", row)
		}
	}
}

func TestParseFractionalSize(t *testing.T) {
	for text, want := range map[string]int64{"1.5MB": 1_500_000, "8.2MB": 8_200_000, "1.1 KB": 1100, "0.5KiB": 512, "2KB": 2000, "0.0001KB": 1, "0.0KB": 0} {
		if got, err := parseFractionalSize(text); got != want || err != nil {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"1.5", "1.MB", ".5MB", "1,5MB", "1.5M", "-1.5MB", "1e3KB"} {
		if got, err := parseFractionalSize(text); err == nil {
			t.Errorf("%q: %d, want an error", text, got)
		}
	}
}
