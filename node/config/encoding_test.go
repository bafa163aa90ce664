package config

import (
	"encoding/binary"
	"os"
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
	for what, file := range map[string]string{
		"UTF-8": text, "UTF-8 with a mark": "\ufeff" + text,
		"UTF-16, little end first": little, "UTF-16, big end first": wide(binary.BigEndian),
		"UTF-32, little end first": wider(binary.LittleEndian), "UTF-32, big end first": wider(binary.BigEndian),
	} {
		if got := string(plainText([]byte(file))); got != text {
			t.Errorf("%s: got %q", what, got)
		}
		dir := configDir(t)
		mustWrite(t, filepath.Join(dir, "c.yaml"), file)
		_, err := Load(filepath.Join(dir, "c.yaml"), noEnv, Overrides{})
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.HasPrefix(got[0], "DIR/c.yaml:4:5: nexthop is missing") {
			t.Errorf("%s: %q, want nothing but the missing key", what, got)
		}
	}
	for what, file := range map[string]string{
		"half a unit": little[:len(little)-1], "half a pair": "\xff\xfe\x3d\xd8", "half a pair, then text": "\xff\xfe\x3d\xd8a\x00",
		"no mark": little[2:], "no character": "\xff\xfe\x00\x00\x00\x00\x00\x80",
	} {
		dir := configDir(t)
		_, err := loadText(t, dir, file)
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.Contains(got[0], "save the file as UTF-8") {
			t.Errorf("%s: %q", what, got)
		}
	}
}

func TestHomeInAPathIsFoundAndTheRestOfAShellRefused(t *testing.T) {
	dir, home := configDir(t), t.TempDir()
	file := filepath.Join(dir, "c.yaml")
	mustMkdir(t, filepath.Join(home, "out"))
	mustMkdir(t, filepath.Join(dir, "$in"))
	mustMkdir(t, filepath.Join(dir, "~", "old"))
	env := map[string]string{"HOME": home}
	load := func(dataDir, spool string) (Config, error) {
		mustWrite(t, file, "data_dir: "+dataDir+"\nuploaders: [ { spool: '"+spool+"', nexthop: '\"c\"', after: 'archive: ~/sent' } ]\n"+
			"tests: [ { name: a, outbox: '"+spool+"', cluster: c } ]\n")
		return Load(file, envOf(env), Overrides{})
	}
	mustMkdir(t, filepath.Join(home, "sent"))
	for _, tc := range [][4]string{
		{"~/data", "~/out", filepath.Join(home, "data"), filepath.Join(home, "out")},
		{"$HOME/data", "$HOME/out", filepath.Join(home, "data"), filepath.Join(home, "out")},
		{"'${HOME}/data'", "${HOME}/out", filepath.Join(home, "data"), filepath.Join(home, "out")},
		{"data~1", "$in", filepath.Join(dir, "data~1"), filepath.Join(dir, "$in")},
		{"~/old", "out", filepath.Join(dir, "~", "old"), filepath.Join(dir, "out")}, // made by an earlier version
	} {
		c, err := load(tc[0], tc[1])
		if err != nil {
			t.Errorf("%q: %v", tc[:2], err)
			continue
		}
		if c.DataDir != tc[2] || c.Uploaders[0].Spool != tc[3] || c.Uploaders[0].Archive != filepath.Join(home, "sent") {
			t.Errorf("%q: data_dir %s, outbox %s, archive %s", tc[:2], c.DataDir, c.Uploaders[0].Spool, c.Uploaders[0].Archive)
		}
		if warned := len(c.Warnings) == 1 && strings.Contains(c.Warnings[0].Message, "literally named ~"); warned != (tc[0] == "~/old") {
			t.Errorf("%q: warnings %v", tc[:2], c.Warnings)
		}
	}
	for _, bad := range []string{"~somebody/data", "$DATA/data", "/srv/${DATA}"} {
		if _, err := load("'"+bad+"'", "out"); err == nil || !strings.Contains(err.Error(), "shell syntax that the node does not expand; "+remedyPath) {
			t.Errorf("%s: %v", bad, err)
		}
	}
	for _, value := range []string{"~/data", "$HOME/data"} {
		c, err := Load("", envOf(env), Overrides{DataDir: &value})
		if err != nil || c.DataDir != filepath.Join(home, "data") {
			t.Errorf("--data-dir=%s: %s, %v", value, c.DataDir, err)
		}
	}
	if left, err := os.ReadDir(home); err != nil || len(left) != 2 {
		t.Errorf("something was made: %v, %v", left, err)
	}
}
