package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// mustLoadSite loads a site with a token and further settings. Its directory has srv and own.
func mustLoadSite(t *testing.T, token keyring.Token, settings string, dirs ...string) (c Config, dir string) {
	t.Helper()
	c, dir, err := loadSite(t, message.ThisSystem, token, settings, dirs...)
	if err != nil {
		t.Fatal(err)
	}
	return c, dir
}

func loadSite(t *testing.T, system message.System, token keyring.Token, settings string, dirs ...string) (c Config, dir string, err error) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range append(dirs, "srv", "own", "data") {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	token.Expires = time.Now().Add(time.Hour)
	for name, text := range map[string]string{
		"token":      keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{}),
		"relay.yaml": "data_dir: data\nnetwork: { servers: ['https://127.0.0.1:1'], token_file: token, tunnel: true }\n" + settings,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err = loadFrom(origin{system: system}, filepath.Join(dir, "relay.yaml"), func(string) string { return "" }, Overrides{}, nil)
	return c, dir, err
}

// describeSpools lists the outboxes, inboxes and unmet rights, with paths relative to dir.
func describeSpools(c Config, dir string) string {
	var all []string
	relative := func(path string) string { return filepath.ToSlash(strings.TrimPrefix(path, dir))[1:] }
	for _, u := range c.Uploaders {
		all = append(all, fmt.Sprint(relative(u.Spool), u.Nexthop.Clusters()))
	}
	for _, col := range c.Collectors {
		all = append(all, fmt.Sprintf("%s<%s,%s", relative(col.Spool), col.Cluster, col.OnConflict))
	}
	for _, u := range c.Unmet {
		all = append(all, fmt.Sprintf("unmet(%s,%v)", u.Scope, u.Failed()))
	}
	for _, cluster := range c.Overridden {
		all = append(all, "overridden("+cluster+")")
	}
	return strings.Join(all, " ")
}

const withBaseDir = "managed: { base_dir: srv }\n"

func TestSiteDerivesSpoolsFromItsToken(t *testing.T) {
	token := keyring.Token{Scopes: []string{"send:a", "collect:b", "send:*", "read"}, Options: map[string][]string{"b": {"replace"}}}
	for name, tc := range map[string]struct{ settings, want string }{
		"base directory": {withBaseDir, "srv/out/a[a] srv/in/b<b,replace"},
		"no setting":     {"", "unmet(collect:b,false) unmet(send:a,false)"},
		"opted out":      {"managed: false\n", "unmet(collect:b,false) unmet(send:a,false)"},
		"own outbox":     {withBaseDir + "uploaders: [{spool: own, nexthop: [{match: x, cluster: a}]}]", "own[a] srv/in/b<b,replace"},
		"own inbox":      {withBaseDir + "collectors: [{spool: own, cluster: b}]", "srv/out/a[a] own<b, overridden(b)"},
		"test of the only own outbox": {
			withBaseDir + "uploaders: [{spool: own, nexthop: [{match: x, cluster: c}]}]\ntests: [{name: x, cluster: c}]", "own[c] srv/out/a[a] srv/in/b<b,replace",
		},
	} {
		c, dir := mustLoadSite(t, token, tc.settings)
		if got := describeSpools(c, dir); got != tc.want || len(RunTests(c)) > 0 {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
		if entries, _ := os.ReadDir(filepath.Join(dir, "srv")); len(entries) > 0 {
			t.Errorf("%s: Load created %v", name, entries)
		}
	}
}

func TestOwnEntryWithAnExpressionWins(t *testing.T) {
	token := keyring.Token{Scopes: []string{"send:a", "send:b"}}
	c, dir := mustLoadSite(t, token, withBaseDir+`uploaders: [{spool: srv/out/a, nexthop: '"a"'}]`, "srv/out/a")
	if got, want := describeSpools(c, dir), "srv/out/a[] srv/out/b[b]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOwnEntryThatStillReplacesIsOverridden(t *testing.T) {
	for want, token := range map[string]keyring.Token{
		"own<b,replace overridden(b)": {Scopes: []string{"collect:b"}, Revision: 1},
		"own<b,replace":               {Scopes: []string{"collect:b"}, Revision: 1, Options: map[string][]string{"b": {"replace"}}},
	} {
		c, dir := mustLoadSite(t, token, withBaseDir+"collectors: [{spool: own, cluster: b, on_conflict: replace}]")
		if got := describeSpools(c, dir); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestInboxHasAllOptionsOfTheTokenOrSaysWhyNot(t *testing.T) {
	with := func(revision uint64, options ...string) keyring.Token {
		return keyring.Token{Holder: "depot", Scopes: []string{"collect:b"}, Revision: revision, Options: map[string][]string{"b": options}}
	}
	c, dir := mustLoadSite(t, with(0, OptionBySender, OptionProcessed), withBaseDir)
	if inbox.CheckTags(dir) != nil {
		if len(c.Collectors) > 0 || len(c.Unmet) != 1 || !strings.Contains(c.Unmet[0].Problem.Remedy, "sites set depot --collect b,no-processed") {
			t.Errorf("without extended attributes: %+v, %+v", c.Collectors, c.Unmet)
		}
		return
	}
	if len(c.Collectors) != 1 || !c.Collectors[0].BySender || c.Collectors[0].Acknowledge != AcknowledgeProcessed {
		t.Errorf("got %+v", c.Collectors)
	}
	const plain, processed = "collectors: [{spool: own, cluster: b}]", "collectors: [{spool: own, cluster: b, acknowledge: processed}]"
	for _, tc := range []struct {
		token          keyring.Token
		settings, want string
	}{
		{with(1, OptionProcessed), plain, "own<b, overridden(b)"},
		{with(1, OptionProcessed), processed, "own<b,"},
		{with(2), processed, "own<b, overridden(b)"},
		{with(0), processed, "own<b,"},
		{with(1, "future"), plain, "own<b, overridden(b)"},
		{with(1, "future"), withBaseDir, "unmet(collect:b,true)"},
	} {
		if got := describeSpools(mustLoadSite(t, tc.token, tc.settings)); got != tc.want {
			t.Errorf("%v with %s: got %s, want %s", tc.token.Options, tc.settings, got, tc.want)
		}
	}
}

// No right may expose a directory that has another purpose, or keep the site from starting.
func TestRightsCannotReachOtherDirectories(t *testing.T) {
	for name, tc := range map[string]struct{ cluster, settings string }{
		"parent":         {"..", withBaseDir},
		"separator":      {"a/../../../own", withBaseDir},
		"hidden":         {".relay", withBaseDir},
		"empty":          {"", withBaseDir},
		"another outbox": {"a", withBaseDir + "uploaders: [{spool: srv/out/a, nexthop: [{match: x, cluster: c}]}]"},
		"an inbox":       {"a", withBaseDir + "collectors: [{spool: srv/out/a, cluster: c}]"},
		"the archive":    {"a", "managed: { base_dir: srv, archive: srv/out/a/sub }"},
		"above an inbox": {"a", "managed: { base_dir: srv, subdirectories: true }\ncollectors: [{spool: srv/out/a/sub, cluster: c}]"},
	} {
		c, dir := mustLoadSite(t, keyring.Token{Scopes: []string{"send:" + tc.cluster}}, tc.settings, "srv/out/a/sub")
		if slices.ContainsFunc(c.Uploaders, func(u Uploader) bool { return u.Managed }) || len(c.Unmet) != 1 || !slices.Contains(c.Warnings, c.Unmet[0].Problem) {
			t.Errorf("%s: got %s and the warnings %v", name, describeSpools(c, dir), c.Warnings)
		}
	}
	c, dir := mustLoadSite(t, keyring.Token{}, withBaseDir, "srv/out/keys")
	c.Security.TokenFile = filepath.Join(dir, "srv/out/keys/token")
	if err := os.Symlink(filepath.Join(dir, "own"), filepath.Join(dir, "srv/out/link")); err != nil {
		t.Skip(err)
	}
	c = c.WithRights(keyring.Token{ID: "1", Scopes: []string{"send:keys", "send:link"}})
	if got := describeSpools(c, dir); got != "unmet(send:keys,true) unmet(send:link,true)" {
		t.Errorf("got %s", got)
	}
}

func TestListedInboxFollowsItsRight(t *testing.T) {
	c, dir := mustLoadSite(t, keyring.Token{Scopes: []string{"send:*"}}, "collectors: [{spool: own, cluster: b}]")
	for _, step := range []struct {
		token keyring.Token
		want  string
	}{
		{keyring.Token{ID: "1", Scopes: []string{"send:*"}}, "own<b,"}, // a mistake in the file, which the node reports
		{keyring.Token{ID: "1", Scopes: []string{"send:*"}, Revision: 1}, ""},
		{keyring.Token{ID: "1", Scopes: []string{"collect:b"}, Revision: 2}, "own<b,"},
	} {
		if c = c.WithRights(step.token); describeSpools(c, dir) != step.want {
			t.Errorf("revision %d: got %q, want %q", step.token.Revision, describeSpools(c, dir), step.want)
		}
	}
}
