package setup

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

const (
	imageOutbox    = "11111111-1111-4111-8111-111111111111"
	imageLedger    = "22222222-2222-4222-8222-222222222222"
	imageUnmounted = "33333333-3333-4333-8333-333333333333"

	imageOutboxNameFile = "srv/out/tracking/" + datadir.NameFile
	imageInboxNameFile  = "srv/in/truck-17/" + datadir.NameFile
)

// mustMakeImage returns a machine on which the site truck-17 has run, without the given paths.
func mustMakeImage(t *testing.T, removed ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	mustApply(t, sitePlan(dir))
	for path, text := range map[string]string{
		"data/node.json":                   `{"node_id": "old", "name": "truck-17", "network_id": "net"}`,
		"data/ledgers.json":                `{"version": 1, "ledgers": {"` + imageLedger + `": "a", "` + imageUnmounted + `": "b"}}`,
		"srv/out/tracking/.relay/spool-id": imageOutbox + "\n",
		"srv/in/truck-17/.relay/ledger-id": "bucket-relay ledger 1 " + imageLedger + "\n",
		imageOutboxNameFile:                "truck-17\n",
		imageInboxNameFile:                 "truck-17\n",
	} {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, path, text)
	}
	for _, path := range removed {
		if err := os.RemoveAll(filepath.Join(dir, path)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func joinPlan(dir, name string, existing Policy) Plan {
	p := sitePlan(dir)
	p.Name = name
	p.Existing = existing
	return p
}

func mustReadReset(t *testing.T, p Plan) datadir.Reset {
	t.Helper()
	r, err := datadir.ReadReset(p.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestJoinInheritsIdentitiesOnlyUnderTheSameName(t *testing.T) {
	all := []string{imageOutbox, imageLedger, imageUnmounted}
	for name, tc := range map[string]struct {
		removed   []string
		existing  Policy
		setsAside bool
		inherited []string
	}{
		"whole image":                  {nil, Replace, true, all},
		"no configuration":             {[]string{"etc"}, Replace, true, all},
		"no configuration or identity": {[]string{"etc", "data/node.json"}, Refuse, true, all},
		"only a configuration":         {[]string{"data", "etc/token", imageOutboxNameFile, imageInboxNameFile}, Replace, false, all[:2]},
		"only directories":             {[]string{"etc", "data"}, Refuse, false, all[:2]},
	} {
		t.Run(name, func(t *testing.T) {
			p := joinPlan(mustMakeImage(t, tc.removed...), "truck-18", tc.existing)
			for _, p.Existing = range []Policy{tc.existing, Refuse, Replace} { // a repeated run keeps the request
				if err := p.CheckDataDir(); err != nil {
					t.Fatal(err)
				}
				s := mustApply(t, p).Succession
				r := mustReadReset(t, p)
				if len(s.Renewed) != 2 || (r.Dir != "") != tc.setsAside || !slices.Equal(r.Inherited, tc.inherited) {
					t.Errorf("under another name: %+v, %+v", s, r)
				}
			}
			p = joinPlan(mustMakeImage(t, tc.removed...), "Truck-17", tc.existing)
			if s := mustApply(t, p).Succession; len(s.Unknown) > 0 || mustReadReset(t, p).Name != "" {
				t.Errorf("under the same name: %+v", s)
			}
			p.Existing, p.NewIdentity = Replace, true
			if s := mustApply(t, p).Succession; !slices.Equal(mustReadReset(t, p).Inherited, tc.inherited) {
				t.Errorf("with NewIdentity: %+v", s)
			}
		})
	}
}

func TestJoinReportsDirectoriesOfAnUnknownNode(t *testing.T) {
	p := joinPlan(mustMakeImage(t, "etc", "data", imageOutboxNameFile, imageInboxNameFile), "truck-18", Refuse)
	if s := mustApply(t, p).Succession; len(s.Unknown) != 2 || s.IsNewNode() {
		t.Errorf("got %+v", s)
	}
}

func TestJoinReplacesANodeOfTheNetworkOnlyWithForce(t *testing.T) {
	if err := joinPlan(mustMakeImage(t, "etc"), "truck-18", Refuse).CheckDataDir(); !errors.Is(err, ErrOtherNode) {
		t.Errorf("got %v", err)
	}
}

func TestJoinUnderThePreviousNameWithdrawsTheRequest(t *testing.T) {
	dir := mustMakeImage(t)
	mustApply(t, joinPlan(dir, "truck-18", Replace))
	p := joinPlan(dir, "truck-17", Replace)
	mustApply(t, p)
	if r := mustReadReset(t, p); r.Name != "" {
		t.Errorf("got %+v", r)
	}
}

func TestFailedJoinLeavesNoRequest(t *testing.T) {
	dir := mustMakeImage(t)
	before := tree(t, dir)
	c, err := joinPlan(dir, "truck-18", Replace).change()
	if err != nil {
		t.Fatal(err)
	}
	c.finish = func(*installer) error { return os.ErrInvalid }
	if _, err := c.Apply(t.Context()); err == nil || !maps.Equal(before, tree(t, dir)) {
		t.Errorf("got %v, %v", err, tree(t, dir))
	}
}

func TestForcedInitRequestsANewNetwork(t *testing.T) {
	dir := mustMakeImage(t, "etc")
	first := firstMemberPlan(dir)
	if s := mustApply(t, first).Succession; !s.KeepsNetwork || s.IsNewNode() {
		t.Errorf("without force: %+v", s)
	}
	p := firstMemberPlan(dir)
	p.Existing = Replace
	keys := mustApply(t, p).Config.Security.Keys.Names()
	r := mustReadReset(t, p)
	if !r.FormsNetwork || r.Dir == "" || !r.IsFor("hub", keys) {
		t.Errorf("got %+v", r)
	}
	if r.IsFor("hub", []string{first.networkKey()}) {
		t.Error("an interrupted run would reset the previous network")
	}
}

func TestRenewalLeavesOnlyANetworkThatCannotAdoptTheSite(t *testing.T) {
	for name, c := range map[string]struct {
		network              string
		keepsKey, wantsReset bool
	}{
		"after init --force":  {network: "other", wantsReset: true},
		"rotated network key": {network: "net"},
		"hub before adoption": {network: "other", keepsKey: true},
	} {
		dir := mustMakeImage(t)
		p := joinPlan(dir, "truck-17", Renew)
		p.NetworkID = c.network
		ring := keyring.NewRing(keyring.NewKey(time.Now()))
		sign := func() string {
			token := keyring.Token{Scopes: []string{keyring.ScopeAdmin}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
			return ring.Sign(&token, keyring.KeyID{})
		}
		path, _ := p.secret()
		nodetest.MustWrite(t, path, sign())
		if !c.keepsKey {
			ring = keyring.NewRing(keyring.NewKey(time.Now()))
		}
		p.Token = sign()
		for _, run := range []string{"first", "repeated"} {
			s := mustApply(t, p).Succession
			r := mustReadReset(t, p)
			if s.IsNewNode() != c.wantsReset || r.IsFor("truck-17", []string{p.networkKey()}) != c.wantsReset || len(r.Inherited) > 0 {
				t.Errorf("%s, %s run: got %+v and %+v", name, run, s, r)
			}
		}
	}
}

func TestOnlyASiteThatSendsItsExistingFilesSaysSoInItsConfiguration(t *testing.T) {
	copied := Spool{Cluster: "runs", Path: t.TempDir()}
	sending, skipping, member := sitePlan(t.TempDir()), sitePlan(t.TempDir()), firstMemberPlan(t.TempDir())
	skipping.Skipped = []string{copied.Path}
	for name, p := range map[string]Plan{"sending": sending, "skipping": skipping, "member": member} {
		if got := slices.Contains(p.copyEntry(copied), sendExisting()); got != (name == "sending") {
			t.Errorf("%s: got %v", name, p.copyEntry(copied))
		}
	}
}
