package setup

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func newToken() string {
	token := keyring.Token{Scopes: []string{"send:*", "collect:*"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
	return keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{})
}

func sitePlan(dir string) Plan {
	return Plan{
		Invitation: Invitation{
			Name: "truck-17", Servers: []string{"https://127.0.0.1:10088", "https://[::1]:10088"},
			Send: []string{"tracking"}, Collect: []string{"truck-17"}, Token: newToken(),
		},
		ConfigFile: filepath.Join(dir, "etc", "relay.yaml"), Dir: filepath.Join(dir, "srv"), DataDir: filepath.Join(dir, "data"), Tunnel: true,
	}
}

func mustApply(t *testing.T, p Plan) Result {
	t.Helper()
	result, err := p.Apply(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// tree returns the content of all files below dir, and "/" for each directory.
func tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if all[path] = "/"; err == nil && !d.IsDir() {
			var raw []byte
			raw, err = os.ReadFile(path)
			all[path] = string(raw)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestInvitationSurvivesWrappedLines(t *testing.T) {
	want := sitePlan("").Invitation
	var wrapped strings.Builder
	for line := range slices.Chunk([]byte(want.Text()), 64) {
		wrapped.WriteString("  " + string(line) + "\r\n")
	}
	if got, err := Parse(wrapped.String()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestOnlyProcessedNeedsTheStrictFormat(t *testing.T) {
	for option, version := range map[string]string{"replace": "1:", "by-sender": "1:", "processed": "2:"} {
		want := sitePlan("").Invitation
		want.Options = map[string][]string{"orders": {option}}
		if got, err := Parse(want.Text()); err != nil || !reflect.DeepEqual(got, want) || !strings.HasPrefix(want.Text(), Prefix+version) {
			t.Errorf("%s: %.24s was parsed as %+v, %v", option, want.Text(), got, err)
		}
	}
}

func TestParseRejectsBadInvitations(t *testing.T) {
	good := sitePlan("").Invitation
	with := func(change func(*Invitation)) string {
		inv := good
		change(&inv)
		return inv.Text()
	}
	for name, tc := range map[string]struct {
		text string
		want error
	}{
		"a token":       {good.Token, ErrNoInvitation},
		"newer version": {strings.Replace(good.Text(), "-1:", "-99:", 1), ErrVersion},
		"newer option":  {with(func(i *Invitation) { i.Options = map[string][]string{"a": {"future"}} }), ErrVersion},
		"no servers":    {with(func(i *Invitation) { i.Servers = nil }), ErrDamaged},
		"bad token":     {with(func(i *Invitation) { i.Token = "x" }), ErrDamaged},
		"bad key":       {with(func(i *Invitation) { i.Token, i.Keys, i.Seeds = "", "x", []string{"n1:1"} }), ErrDamaged},
	} {
		if _, err := Parse(tc.text); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
	for text := good.Text(); len(text) > len(Prefix); {
		text = text[:len(text)-1]
		if _, err := Parse(text); !errors.Is(err, ErrDamaged) {
			t.Fatalf("cut to %d bytes: got %v", len(text), err)
		}
	}
	if _, err := Parse(with(func(i *Invitation) { i.Collect = []string{"../x"} })); err == nil {
		t.Error("a cluster name that leaves the directory was accepted")
	}
}

// Names and paths that mean something in YAML must reach the node unchanged.
func TestConfigurationKeepsEveryValue(t *testing.T) {
	for _, name := range []string{"truck-17", "17", "1e3", "true", "null", "a:b", "0x1F"} {
		p := sitePlan(filepath.Join(t.TempDir(), `it's #1, {ü}`))
		p.Name, p.Send, p.Collect, p.Proxy = name, []string{name, "other"}, []string{name}, "http://me:p%40ss@127.0.0.1:3128"
		cfg := mustApply(t, p).Config
		if cfg.Name != name || string(cfg.Collectors[0].Cluster) != name || cfg.Collectors[0].Spool != p.Inboxes()[0].Path ||
			len(cfg.Uploaders) != 2 || !strings.Contains(cfg.Uploaders[0].Nexthop.String(), name) ||
			!slices.Equal(cfg.Network.Servers, p.Servers) || !cfg.Network.Tunnel || string(cfg.Network.Proxy) != p.Proxy ||
			string(cfg.Security.Token) != p.Token || len(cfg.Warnings) > 0 {
			t.Errorf("loaded %+v from\n%s", cfg, p.configuration())
		}
	}
}

func TestApplyKeepsThePackagesComments(t *testing.T) {
	packaged, err := os.ReadFile("../../../../deploy/packages/relay.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	p := sitePlan(dir)
	p.ConfigFile = filepath.Join(dir, "relay.yaml")
	nodetest.MustWrite(t, p.ConfigFile, string(packaged))
	if result := mustApply(t, p); len(result.Backups) > 0 || !strings.HasSuffix(tree(t, dir)[p.ConfigFile], string(packaged)) || exists(p.ConfigFile+".bak") {
		t.Errorf("got %v and %v", result.Backups, tree(t, dir))
	}
	if again := mustApply(t, p); len(again.Written)+len(again.Created) > 0 {
		t.Errorf("a second run wrote %v and created %v", again.Written, again.Created)
	}
}

func TestApplyOverwritesOnlyOnRequest(t *testing.T) {
	for name, change := range map[string]func(*Plan){
		"token":      func(p *Plan) { p.Token = newToken() },
		"relay.yaml": func(p *Plan) { p.Send = []string{"other"} },
	} {
		dir := t.TempDir()
		p := sitePlan(dir)
		mustApply(t, p)
		before, path := tree(t, dir), filepath.Join(dir, "etc", name)
		change(&p)
		if _, err := p.Apply(t.Context()); !errors.Is(err, ErrExists) || !maps.Equal(tree(t, dir), before) {
			t.Errorf("%s: got %v and %v", name, err, tree(t, dir))
		}
		nodetest.MustWrite(t, path+".bak", "an earlier backup")
		p.Existing = Replace
		result, after := mustApply(t, p), tree(t, dir)
		if !slices.Equal(result.Backups, []string{path + ".bak2"}) || after[path+".bak2"] != before[path] ||
			after[path+".bak"] != "an earlier backup" || after[path] == before[path] {
			t.Errorf("%s: got %v and %v", name, result.Backups, after)
		}
	}
}

func TestFailedApplyChangesNothing(t *testing.T) {
	dir := t.TempDir()
	mustApply(t, sitePlan(dir))
	before := tree(t, dir)
	p := sitePlan(dir)
	p.Existing, p.Send, p.Dir, p.HTTP = Replace, []string{"other"}, filepath.Join(dir, "new", "srv"), "no port"
	_, err := p.Apply(t.Context())
	if _, ok := errors.AsType[config.Problems](err); !ok || !maps.Equal(tree(t, dir), before) {
		t.Errorf("got %v and %v", err, tree(t, dir))
	}
}

func TestRenewReplacesOnlyTheToken(t *testing.T) {
	dir := t.TempDir()
	mustApply(t, sitePlan(dir))
	want := tree(t, dir)
	p := sitePlan(dir)
	p.Existing, p.Send = Renew, []string{"other"}
	mustApply(t, p)
	if want[filepath.Join(dir, "etc", "token")] = p.Token + "\n"; !maps.Equal(tree(t, dir), want) {
		t.Errorf("got %v", tree(t, dir))
	}
	p.Name, p.Token = "truck-18", newToken()
	if _, err := p.Apply(t.Context()); err == nil || !maps.Equal(tree(t, dir), want) {
		t.Errorf("another site's invitation: got %v and %v", err, tree(t, dir))
	}
}

func TestRootDirectoryIsNotShareable(t *testing.T) {
	if CheckShareable(string(filepath.Separator)) == nil || CheckShareable(t.TempDir()) != nil {
		t.Error("want an error for the root, and none for a new directory")
	}
}
