package config

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// writeToken writes a token with the given expiry to dir/token, and returns it.
func writeToken(t *testing.T, dir string, expires time.Time) (text string) {
	t.Helper()
	token := keyring.Token{Scopes: []string{"collect:c"}, Expires: expires}
	text = keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{})
	mustWrite(t, filepath.Join(dir, "token"), text+"\n")
	mustChmod(t, filepath.Join(dir, "token"), 0o600)
	return text
}

func mustChmod(t *testing.T, file string, mode os.FileMode) {
	t.Helper()
	if err := os.Chmod(file, mode); err != nil {
		t.Fatal(err)
	}
}

func TestClientNodeTokens(t *testing.T) {
	dir := configDir(t)
	text := writeToken(t, dir, time.Now().Add(time.Hour))
	const publicCollector = "advertise: n9\ncollectors: [ { cluster: c, address: 0.0.0.0, spool: in } ]\n"
	c := mustLoad(t, dir, "network: { servers: [https://n1:10088], token_file: token }\nhttp: :10088\n"+publicCollector)
	if string(c.Security.Token) != text || len(c.Warnings) > 0 {
		t.Errorf("the token is %q, with warnings %v", string(c.Security.Token), c.Warnings)
	}
	if raw, err := json.Marshal(c.Security.Token); err != nil || strings.Contains(fmt.Sprintf("%v %+v %#v %s", c, c, c, raw), text) {
		t.Errorf("the token appears in formatted output, or marshaling failed: %v", err)
	}

	for name, m := range map[string]struct{ text, want string }{
		"several problems": {"network: { servers: [http://n1:10088], token_file: token, key_file: k }\n",
			"would send the token unencrypted|; use https://n1:10088|key_file: |key_file cannot be set on a site"},
		"the admin API":      {"network: { servers: [http://n1:10088] }\nhttp: n9:10088\n", "http listens on n9:10088"},
		"no scheme":          {"network: { servers: [n1:10088], token_file: token }\n", "such as https://n1:10088"},
		"no token":           {"network: { servers: [https://n1:10088] }\n", "needs a token, but network.token_file is not set"},
		"no such file":       {"network: { servers: [https://n1:10088], token_file: none }\n", "none cannot be read"},
		"readable by others": {"network: { servers: [https://n1:10088], token_file: static.yaml }\n", "other users"},
		"token on a member":  {"network: { join: [n1:10090], token_file: token }\n", "applies only to sites; remove it"},
		"a public port":      {"network: { servers: [http://n1:10088] }\n" + publicCollector, "set network.token_file"},
	} {
		_, err := loadText(t, dir, m.text)
		for want := range strings.SplitSeq(m.want, "|") {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v; want %q", name, err, want)
			}
		}
	}

	mustWrite(t, filepath.Join(dir, "token"), "secret word")
	if _, err := loadText(t, dir, "network: { servers: [https://n1:10088], token_file: token }\n"); err == nil || !strings.Contains(err.Error(), "does not contain a valid token") || strings.Contains(err.Error(), "secret word") {
		t.Errorf("a file without a token: %v", err)
	}
	writeToken(t, dir, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	if c := mustLoad(t, dir, "network: { servers: [https://n1:10088], token_file: token }\n"); !strings.Contains(fmt.Sprint(c.Warnings), "expired on 2026-01-02") {
		t.Errorf("warnings for an expired token: %v", c.Warnings)
	}
}

// BUCKET_RELAY_TOKEN_FILE may be set for command-line use on a machine that also runs a member.
func TestMemberIgnoresTokenFileVariable(t *testing.T) {
	c, err := Load("", func(key string) string {
		return map[string]string{"HOME": t.TempDir(), "BUCKET_RELAY_TOKEN_FILE": "/nowhere"}[key]
	}, Overrides{})
	if err != nil || c.Security.TokenFile != "" {
		t.Errorf("%q, %v", c.Security.TokenFile, err)
	}
}

func TestTokenLengthensTheDefaultHeartbeat(t *testing.T) {
	dir := configDir(t)
	writeToken(t, dir, time.Now().Add(time.Hour))
	for network, want := range map[string]time.Duration{
		"servers: [https://n1:10088], token_file: token":                 time.Minute,
		"servers: [https://n1:10088], token_file: token, heartbeat: 10s": 10 * time.Second,
		"servers: [http://n1:10088]":                                     10 * time.Second,
	} {
		if got := mustLoad(t, dir, "network: { "+network+" }\n").Network.Heartbeat; got != want {
			t.Errorf("%s: the heartbeat is %v, want %v", network, got, want)
		}
	}
}

func TestWarningsAboutClustersOutsideTheToken(t *testing.T) {
	const text = `network: { servers: [https://n1:10088], token_file: token }
uploaders:
  - spool: out
    nexthop:
      - { match: '^a', cluster: a }
      - { match: '', cluster: b }
collectors: [ { cluster: c, spool: in } ]
`
	for scopes, want := range map[string][]string{
		"send:a collect:c":    {"6: this node's token does not permit sending to cluster b"},
		"send:* collect:b":    {"7: this node's token does not permit collecting for cluster c"},
		"collect:a collect:*": {"5: this node's token does not permit sending to cluster a", "6: this node's token does not permit sending to cluster b"},
		"admin":               nil,
	} {
		dir := configDir(t)
		token := keyring.Token{Scopes: strings.Fields(scopes), Expires: time.Now().Add(time.Hour)}
		mustWrite(t, filepath.Join(dir, "token"), keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{}))
		mustChmod(t, filepath.Join(dir, "token"), 0o600)
		var got []string
		for _, w := range mustLoad(t, dir, text).Warnings {
			message, _, _ := strings.Cut(w.Message, ",")
			if strings.Contains(message, "token") {
				got = append(got, fmt.Sprintf("%d: %s", w.Line, message))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("scopes %s: got %q, want %q", scopes, got, want)
		}
	}
}

func TestReplacedDeviceIsToldToStopBeforeAnotherInvitation(t *testing.T) {
	before, _, found := strings.Cut(TokenRemedies{Site: "shop"}.Rejected().String(), "invite shop --replace")
	if !found || !strings.Contains(before, "stop this node") {
		t.Errorf("the remedy begins with %q", before)
	}
}
