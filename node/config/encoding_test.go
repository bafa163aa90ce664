package config

import (
	"encoding/binary"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// Notepad and PowerShell save in these forms, and end lines with CR LF.
func TestConfigurationIsReadInEveryFormWithAMark(t *testing.T) {
	const text = "name: n1\r\n# \u00e4 \U0001f600\r\nuploaders:\r\n  - spool: out\r\n    filter: \u00fc\u00a0\U0001f600\r\n"
	wide := func(order binary.AppendByteOrder) string {
		out := []byte{}
		for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
			out = order.AppendUint16(out, u)
		}
		return string(out)
	}
	wider := func(order binary.AppendByteOrder) string {
		out := []byte{}
		for _, r := range "\ufeff" + text {
			out = order.AppendUint32(out, uint32(r))
		}
		return string(out)
	}
	little := wide(binary.LittleEndian)
	for role, file := range map[string]string{
		"UTF-8": text, "UTF-8 with a mark": "\ufeff" + text,
		"UTF-16, little end first": little, "UTF-16, big end first": wide(binary.BigEndian),
		"UTF-32, little end first": wider(binary.LittleEndian), "UTF-32, big end first": wider(binary.BigEndian),
	} {
		if got := string(decodeBOM([]byte(file))); got != text {
			t.Errorf("%s: got %q", role, got)
		}
		dir := configDir(t)
		mustWrite(t, filepath.Join(dir, "c.yaml"), file)
		_, err := Load(filepath.Join(dir, "c.yaml"), noEnv, Overrides{})
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.HasPrefix(got[0], "DIR/c.yaml:4:5: nexthop is missing") {
			t.Errorf("%s: %q, want nothing but the missing key", role, got)
		}
	}
	for role, file := range map[string]string{
		"half a unit": little[:len(little)-1], "half a pair": "\xff\xfe\x3d\xd8", "half a pair, then text": "\xff\xfe\x3d\xd8a\x00",
		"no mark": little[2:], "no character": "\xff\xfe\x00\x00\x00\x00\x00\x80",
	} {
		dir := configDir(t)
		_, err := loadText(t, dir, file)
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.Contains(got[0], "save the file as UTF-8") {
			t.Errorf("%s: %q", role, got)
		}
	}
}
