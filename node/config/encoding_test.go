package config

import (
	"encoding/binary"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// Notepad and PowerShell use these encodings, and end lines with CR LF.
func TestLoadDecodesFilesWithAByteOrderMark(t *testing.T) {
	const text = "name: n1\r\n# \u00e4 \U0001f600\r\nuploaders:\r\n  - spool: out\r\n    filter: \u00fc\u00a0\U0001f600\r\n"
	encodeUTF16 := func(order binary.AppendByteOrder) string {
		out := []byte{}
		for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
			out = order.AppendUint16(out, u)
		}
		return string(out)
	}
	encodeUTF32 := func(order binary.AppendByteOrder) string {
		out := []byte{}
		for _, r := range "\ufeff" + text {
			out = order.AppendUint32(out, uint32(r))
		}
		return string(out)
	}
	little := encodeUTF16(binary.LittleEndian)
	for name, file := range map[string]string{
		"UTF-8": text, "UTF-8 with BOM": "\ufeff" + text,
		"UTF-16LE": little, "UTF-16BE": encodeUTF16(binary.BigEndian),
		"UTF-32LE": encodeUTF32(binary.LittleEndian), "UTF-32BE": encodeUTF32(binary.BigEndian),
	} {
		if got := string(DecodeBOM([]byte(file))); got != text {
			t.Errorf("%s: got %q", name, got)
		}
		dir := configDir(t)
		mustWrite(t, filepath.Join(dir, "c.yaml"), file)
		_, err := Load(filepath.Join(dir, "c.yaml"), noEnv, Overrides{})
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.HasPrefix(got[0], "DIR/c.yaml:4:5: nexthop is missing") {
			t.Errorf("%s: %q, want only the missing nexthop", name, got)
		}
	}
	for name, file := range map[string]string{
		"truncated code unit": little[:len(little)-1], "lone surrogate": "\xff\xfe\x3d\xd8", "lone surrogate before text": "\xff\xfe\x3d\xd8a\x00",
		"no BOM": little[2:], "invalid code point": "\xff\xfe\x00\x00\x00\x00\x00\x80",
	} {
		dir := configDir(t)
		_, err := loadText(t, dir, file)
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.Contains(got[0], "save the file as UTF-8") {
			t.Errorf("%s: %q", name, got)
		}
	}
}
