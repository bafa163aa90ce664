package instance

import (
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func newTestPlan() *Plan {
	return NewPlan(service.Instance{Command: "each", Name: "x"}, service.Definition{User: &userdb.User{UID: 4711, GID: 4711}})
}

func TestOnlyTheArgumentsAreReplaced(t *testing.T) {
	args := []string{"/srv/a b", "--", `it's "$x" \`, "two\nlines"}
	for _, old := range []string{"", "ARGS=/srv/in -- echo it's\n", "ARGS=\"a \\\" \n b\"\n", " ARGS='a\nb'\nARGS=c \\\n d\n"} {
		got := withArgs(withArgs("# note\n"+old+"MY_ARGS='1'\n", args), args)
		if !slices.Equal(setup.ArgumentsInOptions(got), args) || withoutArgs(got) != "# note\nMY_ARGS='1'\n" {
			t.Errorf("%q became %q", old, got)
		}
	}
}

func TestFreeName(t *testing.T) {
	taken := []Installed{{Instance: service.Instance{Name: "acme"}}}
	for hint, want := range map[string]string{"acme": "acme-2", "../a b%i": "a-b-i", "注文": "files"} {
		if got := FreeName(hint, taken); got != want {
			t.Errorf("%q: got %q, want %q", hint, got, want)
		}
	}
}

func TestCommandOpensThePathsThatItNames(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.MkdirAll("done", 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, dir+"/done/rules.txt", "")
	for _, c := range []struct{ arg, want, opened string }{
		{arg: "."}, {arg: "/"}, {arg: "/dev/null"}, {arg: "s/a/b/"}, {arg: "/^a/d"}, {arg: "done"}, {arg: "https://example.com/tmp"},
		{arg: "done/rules.txt", want: dir + "/done/rules.txt"},
		{arg: "--to=done/", want: "--to=" + dir + "/done/", opened: dir + "/done"},
		{arg: "done/new.log", want: dir + "/done/new.log", opened: dir + "/done"},
		{arg: "./", want: dir + "/", opened: dir},
		{arg: "-tdone/", want: "-t" + dir + "/done/", opened: dir + "/done"},
		{arg: "rules=@done/rules.txt", want: "rules=@" + dir + "/done/rules.txt"},
		{arg: "cd " + dir + " && load --rules=done/rules.txt", opened: dir},
		{arg: "-t" + dir + "/done", opened: dir + "/done"},
		{arg: "file://" + dir + "/done/", opened: dir + "/done"},
		{arg: dir + "/done/new/a.log", opened: dir + "/done"},
		{arg: `gzip >` + dir + `/done/"$RELAY_NAME".gz`, opened: dir + "/done"},
	} {
		if c.want == "" {
			c.want = c.arg
		}
		p := newTestPlan()
		got, err := p.OpenCommand([]string{"sh", c.arg})
		if err != nil || got[1] != c.want || strings.Join(p.Settings.Writable, " ") != c.opened {
			t.Errorf("%q: got %q with %+v, %v", c.arg, got, p.Settings, err)
		}
	}
}

func TestServiceGetsOnlyItsAWSProfile(t *testing.T) {
	home := t.TempDir()
	for _, assignment := range os.Environ() {
		if name, _, _ := strings.Cut(assignment, "="); IsAWSVariable(name) {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", home)
	t.Setenv("AWS_PROFILE", "partner")
	if err := os.MkdirAll(home+"/.aws", 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, home+"/.aws/credentials", "[default]\na = 1\n[partner]\na = 2\n[other]\na = 3\n")
	p := newTestPlan()
	err := p.InheritAWS()
	if got := p.credentials[p.Variables["AWS_SHARED_CREDENTIALS_FILE"]]; err != nil || string(got) != "[partner]\na = 2\n" || p.Variables["AWS_PROFILE"] != "partner" {
		t.Errorf("got %q, %v", got, err)
	}
	const withRole = "[base]\na = 1\n[partner]\nsource_profile = base\n"
	if got := onlyProfile([]byte(withRole), "partner"); string(got) != withRole {
		t.Errorf("a profile with a role: got %q", got)
	}
	p = newTestPlan()
	if p.Variables["AWS_CONFIG_FILE"] = home + "/missing"; p.InheritAWS() == nil {
		t.Error("a missing file is accepted")
	}
}

func TestWritableFileOpensItsDirectory(t *testing.T) {
	dir, p := t.TempDir(), newTestPlan()
	p.definition.User.UID = os.Geteuid()
	nodetest.MustWrite(t, dir+"/all.csv", "")
	if got, err := p.Open(dir + "/all.csv"); err != nil || got != dir+"/all.csv" || !slices.Equal(p.Settings.Writable, []string{dir}) {
		t.Errorf("got %q with %+v, %v", got, p.Settings, err)
	}
}

func TestMountedScriptNeedsARestart(t *testing.T) {
	dir, p := t.TempDir(), newTestPlan()
	nodetest.MustWrite(t, dir+"/load.sh", "")
	p.Settings.Readable = []string{dir, dir + "/load.sh"} // as in a home directory
	_, err := p.OpenCommand([]string{"sh", dir + "/load.sh", dir})
	if notes := strings.Join(p.Notes, "\n"); err != nil || strings.Count(notes, "restart") != 1 || !strings.Contains(notes, "load.sh, run") {
		t.Errorf("got %q, %v", notes, err)
	}
}

func TestCommandSharesTheTemporaryDirectories(t *testing.T) {
	for _, dir := range []string{"/tmp", "/var/tmp/done", "/srv/done"} {
		got := service.InstanceSettings{Writable: []string{dir}, RunsCommand: true}.DropIn("each")
		if !strings.Contains(got, "PrivateTmp=no") || strings.Contains(got, "BindPaths") {
			t.Errorf("%s: %s", dir, got)
		}
	}
}

func TestVariableOpensItsPath(t *testing.T) {
	dir, p := t.TempDir(), newTestPlan()
	p.Variables = map[string]string{"OUT": dir + "/new file", "PATH": "/usr/local/bin:/bin", "TOKEN": "/x9/y"}
	if _, err := p.OpenCommand([]string{"sh"}); err != nil || !slices.Equal(p.Settings.Writable, []string{dir}) {
		t.Errorf("got %+v, %v", p.Settings, err)
	}
}

func TestServiceGetsOnlyTheJournalsOwnFiles(t *testing.T) {
	dir, p := t.TempDir(), newTestPlan()
	t.Chdir(dir)
	caller, heir := os.Geteuid(), os.Geteuid()
	if tier.IsRoot(t) {
		heir = p.definition.User.UID
	}
	err := errors.Join(os.MkdirAll("each/try", 0o700), os.WriteFile("each/id", nil, 0o600), os.WriteFile("other", nil, 0o600),
		os.Link("other", "each/linked"), os.Symlink("../other", "each/symlink"), syscall.Mkfifo("each/pipe", 0o600))
	p.Journals = []string{dir + "/each"}
	if _, failure := p.handOverJournals(); err != nil || failure != nil {
		t.Fatal(err, failure)
	}
	for name, want := range map[string]int{"each": heir, "each/try": heir, "each/id": heir, "other": caller, "each/symlink": caller, "each/pipe": caller} {
		if info, err := os.Lstat(name); err != nil || perm.Owner(info).UID != want {
			t.Errorf("%s does not belong to user %d: %v", name, want, err)
		}
	}
}

func TestRelativePathInAScriptOrVariable(t *testing.T) {
	dir, p := t.TempDir(), newTestPlan()
	t.Chdir(dir)
	nodetest.MustWrite(t, dir+"/load.py", "")
	for _, script := range []string{`python3 load.py "$1"`, `gzip >./"$RELAY_NAME".gz`, `./load.py --all`, `./load.py --log=./log`} {
		if _, err := newTestPlan().OpenCommand([]string{"sh", "-c", script}); err == nil || !strings.Contains(err.Error(), "use an absolute path") {
			t.Errorf("%s: got %v", script, err)
		}
	}
	p.Variables = map[string]string{"LOG": "./log", "TZ": "Asia/Tokyo"}
	if _, err := p.OpenCommand([]string{"sh"}); err != nil || p.Variables["LOG"] != dir+"/log" || p.Variables["TZ"] != "Asia/Tokyo" {
		t.Errorf("got %v, %v", p.Variables, err)
	}
}
