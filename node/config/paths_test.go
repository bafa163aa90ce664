package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPathsExpandHomeAndRejectOtherShellSyntax(t *testing.T) {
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
		// created by version 0.2.0
		{"~/old", "out", filepath.Join(dir, "~", "old"), filepath.Join(dir, "out")},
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
		t.Errorf("Load changed the home directory: %v, %v", left, err)
	}
}
