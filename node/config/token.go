package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Secret is a string that is hidden in logs and errors.
type Secret string

// String hides the text.
func (s Secret) String() string { return "secret" }

// GoString hides the text from %#v.
func (s Secret) GoString() string { return "secret" }

// MarshalText hides the text from JSON and from logs.
func (s Secret) MarshalText() ([]byte, error) { return []byte("secret"), nil }

// readSecret reads the secret file at path. key is the name of the setting, for messages. It
// rejects a file that other users can read. remedy is the advice for a missing file.
func (c *Config) readSecret(key, path, remedy string) (text []byte, ps Problems) {
	if c.source.draft.isExposed(path) {
		ps.add(c.At(key), "run: "+sudoFor(path)+"chmod 600 "+ShellWord(path), "%s: %s is accessible to other users of this machine", key, path)
		return nil, ps
	}
	text, err := c.source.draft.ReadFile(path)
	if err != nil {
		ps.add(c.At(key), remedyRead(path, err, remedy), "%s: %s cannot be read: %v", key, path, Cause(err))
	}
	return DecodeBOM(text), ps
}

// remedyRead returns advice on access rights if err is a permission error, and fallback for any
// other read error.
func remedyRead(path string, err error, fallback string) string {
	if !errors.Is(err, fs.ErrPermission) {
		return fallback
	}
	const remedy = "give the node's user access to the file and its parent directories, or use a copy that this user owns"
	if filepath.ToSlash(filepath.Dir(path)) == "/run/secrets" { // Compose keeps the owner and the mode of the source
		return remedy + "; with Compose, run 'chmod 644' on the secret's file on the host, and keep it in a directory that only you can enter"
	}
	return remedy
}

// loadToken reads the token of a client node. Other kinds of node ignore BUCKET_RELAY_TOKEN_FILE,
// because it may be set for command-line use on the same machine.
func (c *Config) loadToken() (ps Problems) {
	const key = "network.token_file"
	path := c.Security.TokenFile
	if path == "" {
		return nil
	}
	if c.Kind() != KindClient {
		if at := c.At(key); at.file != "BUCKET_RELAY_TOKEN_FILE" {
			ps.add(at, "remove it, or set network.servers to make this a site", "%s applies only to sites", key)
		}
		c.Security.TokenFile = ""
		return ps
	}
	remedyToken := fmt.Sprintf("run %s on a member and save the token in this file", newTokenCommand())
	text, ps := c.readSecret(key, path, remedyToken)
	if len(ps) > 0 {
		return ps
	}
	token := strings.TrimSpace(string(text))
	if _, _, err := keyring.FromToken(token); errors.Is(err, keyring.ErrSeveralTokens) {
		ps.add(c.At(key), "replace the file's content instead of appending to it", "%s: %s: %v", key, path, err)
		return ps
	} else if err != nil {
		ps.add(c.At(key), remedyToken, "%s: %s does not contain a valid token", key, path)
		return ps
	}
	c.Security.Token = Secret(c.tokenInEffect(token))
	c.Security.TokenInFile = Secret(token)
	return nil
}

// RenewedTokenFile is the file in the data directory that holds the last token that a member gave a site.
const RenewedTokenFile = "renewed.token"

// tokenInEffect returns the renewal of a token if the data directory has one, and otherwise that token.
func (c Config) tokenInEffect(token string) string {
	renewed, _ := os.ReadFile(filepath.Join(c.DataDir, RenewedTokenFile)) // without it, the node fetches the renewal again
	return keyring.TokenInEffect(token, strings.TrimSpace(string(renewed)), time.Now())
}

// tokenWarnings warns about an expired token, which members reject. It is only a warning, because
// the node keeps receiving files with the certificate that it obtained earlier. It also warns about
// the rules and inboxes whose clusters the token does not permit.
func (c Config) tokenWarnings(ps *Problems) {
	if c.Security.Token == "" {
		return
	}
	_, token, err := keyring.FromToken(c.tokenInEffect(string(c.Security.Token))) // a running node may have renewed it
	if err != nil {
		return // loadToken has reported it
	}
	if time.Now().After(token.Expires) {
		ps.add(c.At("network.token_file"), c.TokenRemedies().Rejected().String(), "token %s expired on %s, so members reject this node",
			token.ID, token.Expires.Format(time.DateOnly))
	}
	for i, u := range c.Uploaders {
		for _, name := range u.Nexthop.Clusters() {
			if token.May(keyring.ScopeAdmin) || token.May(keyring.ScopeSend+string(name)) {
				continue
			}
			nexthop := fmt.Sprintf("uploaders[%d].nexthop", i)
			rule := slices.IndexFunc(u.Nexthop.List(), func(r routing.Rule) bool { return slices.Contains(r.Clusters, name) })
			ps.Add(c.At(fmt.Sprintf("%s[%d].cluster", nexthop, rule), nexthop), c.remedyScope("--send", name),
				"this node's token does not permit sending to cluster %s, so its files will wait in the outbox", name)
		}
	}
	for i, col := range c.Collectors {
		if !token.MayCollect(string(col.Cluster)) {
			ps.Add(c.At(fmt.Sprintf("collectors[%d].cluster", i)), c.remedyScope("--collect", col.Cluster),
				"this node's token does not permit collecting for cluster %s, so the inbox will receive no files", col.Cluster)
		}
	}
}

// remedyScope says how to get a token with another scope. flag is the flag of 'token new' that adds it.
func (c Config) remedyScope(flag string, cluster fsm.ClusterName) message.Text {
	if remedies := c.TokenRemedies(); remedies.Site != "" {
		return message.Format("correct the cluster, or %s", remedies.Scope(flag, cluster))
	}
	return message.Format("correct the cluster, or run %s on a member with the other scopes that this node needs, "+
		"save the token in network.token_file and reload", newTokenCommand(message.Word(flag), message.Cluster(cluster)))
}

// checkScheme requires https for a client node with a token, and http for one without.
func (c Config) checkScheme(scheme, server string) (problem, remedy string) {
	switch hasToken := c.Security.TokenFile != ""; {
	case hasToken && scheme == "http":
		return fmt.Sprintf("servers: %s would send the token unencrypted", quote(server)), "use " + strings.Replace(server, "http://", "https://", 1)
	case !hasToken && scheme == "https":
		return fmt.Sprintf("servers: %s needs a token, but network.token_file is not set", quote(server)),
			fmt.Sprintf("set it to a file with a token from %s, or use http:// if the members have no network key", newTokenCommand())
	}
	return "", ""
}

// isSecured reports whether the node's listeners reject unknown clients. The admin API of a site with a token
// answers only probes for other machines.
func (c Config) isSecured() bool {
	return c.Security.KeyFile != "" || c.Security.TokenFile != ""
}

// authRemedy returns the first part of the remedy for an unsecured listener.
func (c Config) authRemedy() string {
	if c.Kind() == KindClient {
		return "set network.token_file, "
	}
	return "set network.key_file on all nodes, "
}
