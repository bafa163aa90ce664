package console

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

func TestTableAlignsAndEscapes(t *testing.T) {
	var out bytes.Buffer
	tab := NewTable("NAME", Right+"SIZE", "WHY")
	tab.Add("grün.txt", "5", ">a<")
	tab.Add("x\ny", "12345", "")
	tab.Print(&out)
	want := "NAME       SIZE  WHY\n" +
		"grün.txt      5  >a<\n" +
		"x\\ny      12345\n"
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

func TestTableMeasuresWideCharacters(t *testing.T) {
	var out bytes.Buffer
	tab := NewTable("NAME", "WHY")
	tab.Add("映画.mkv", "wide")
	tab.Add("e\u0301.mkv", "combining")
	tab.Print(&out)
	want := "NAME      WHY\n" +
		"映画.mkv  wide\n" +
		"e\u0301.mkv     combining\n"
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

func TestBytes(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 1 << 20: "1.0 MiB", 20 << 20: "20 MiB", 1536 << 20: "1.5 GiB", 1 << 62: "4.0 EiB",
	} {
		if got := Bytes(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}

func TestAge(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 400 * time.Millisecond: "0s", 59 * time.Second: "59s", 192 * time.Second: "3m12s",
		2*time.Hour + 5*time.Minute: "2h5m", 76 * time.Hour: "3d4h",
		10 * time.Minute: "10m", 10*time.Hour + time.Second: "10h", 48 * time.Hour: "2d", 365*24*time.Hour - time.Minute: "365d",
	} {
		if got := Age(d); got != want {
			t.Errorf("%s: got %q, want %q", d, got, want)
		}
	}
}

func TestWrapNeverBreaksACommand(t *testing.T) {
	for _, command := range []string{
		"`sudo bucket-relay dead ls`", "('bucket-relay sites --problems')", "`bucket-relay route 'a ` b'\\''s  c'`",
		"sudo mkdir -p '/a; b' && sudo chown x /a", "with: mkdir -p /a",
	} {
		text := "check the node's disk, and run " + command + "; the site's files wait until then"
		for width := range 60 {
			got := wrap("remedy ", text, width)
			if !strings.Contains(got, command) || strings.ReplaceAll(got, "\n       ", " ") != "remedy "+text {
				t.Fatalf("width %d: got\n%s", width, got)
			}
			for line := range strings.Lines(got) {
				if len(line) > max(width, 14) && !strings.Contains(line, command) {
					t.Fatalf("width %d: %q is too long", width, line)
				}
			}
		}
	}
}

func TestNoteLeavesANarrowColumn(t *testing.T) {
	if got := wrapNote(strings.Repeat(" ", 15)+"remedy: start the node", 20); got != "    remedy: start\n    the node" {
		t.Errorf("got\n%s", got)
	}
}
