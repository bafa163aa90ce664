package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// Secret is a string that is hidden in logs and errors.
type Secret string

// String hides the text.
func (s Secret) String() string { return "secret" }

// GoString hides the text from %#v.
func (s Secret) GoString() string { return "secret" }

// MarshalText hides the text from JSON and from logs.
func (s Secret) MarshalText() ([]byte, error) { return []byte("secret"), nil }

// readSecret reads the secret file that the setting key names. It rejects a file that other users
// can read. remedy is the advice for a missing file.
func (c *Config) readSecret(key, path, remedy string) (text []byte, ps Problems) {
	info, err := os.Stat(path)
	if err == nil && !isSecret(path, info) {
		ps.add(c.at(key), fmt.Sprintf(remedyKeyMode, path), "%s: other users of this machine may read %s", key, path)
		return nil, ps
	}
	if err == nil {
		text, err = os.ReadFile(path)
	}
	if err != nil {
		ps.add(c.at(key), remedyRead(err, remedy), "%s: %s can't be read: %v", key, path, cause(err))
	}
	return plainText(text), ps
}

// remedyRead returns the remedy for a permission error, or otherwise for any other read error.
func remedyRead(err error, otherwise string) string {
	if errors.Is(err, fs.ErrPermission) {
		return "let the user that runs the node read it, and the directories above it, or give him a copy"
	}
	return otherwise
}

const remedyToken = "write there what 'bucket-relay token new' prints on a member"

// loadToken reads the token of a client node. Other kinds of node ignore BUCKET_RELAY_TOKEN_FILE,
// because it may be set for command-line use on the same machine.
func (c *Config) loadToken() (ps Problems) {
	const key = "network.token_file"
	path := c.Security.TokenFile
	if path == "" {
		return nil
	}
	if c.Kind() != KindClient {
		if at := c.at(key); at.file != "BUCKET_RELAY_TOKEN_FILE" {
			ps.add(at, "leave it out, or name the members in network.servers", "%s is for client nodes, and this is none", key)
		}
		c.Security.TokenFile = ""
		return ps
	}
	text, ps := c.readSecret(key, path, remedyToken)
	if len(ps) > 0 {
		return ps
	}
	token := strings.TrimSpace(string(text))
	if _, _, err := keyring.FromToken(token); err != nil {
		ps.add(c.at(key), remedyToken, "%s: %s has no token", key, path)
		return ps
	}
	c.Security.Token = Secret(token)
	return nil
}

// tokenWarnings warns about an expired token, which members reject. It is only a warning, because
// the node keeps receiving files with the certificate that it obtained earlier.
func (c Config) tokenWarnings(ps *Problems) {
	if c.Security.Token == "" {
		return
	}
	if _, token, err := keyring.FromToken(string(c.Security.Token)); err == nil && time.Now().After(token.Expires) {
		ps.add(c.at("network.token_file"), remedyToken+", and reload", "the token %s ended on %s: members refuse this node",
			token.ID, token.Expires.Format(time.DateOnly))
	}
}

// checkScheme requires https for a client node with a token, and http for one without.
func (c Config) checkScheme(scheme, server string) (problem, remedy string) {
	switch closed := c.Security.TokenFile != ""; {
	case closed && scheme == "http":
		return fmt.Sprintf("servers: %s would show the token to everybody on the way", quote(server)), "write " + strings.Replace(server, "http://", "https://", 1)
	case !closed && scheme == "https":
		return fmt.Sprintf("servers: %s asks for a token, and there is none", quote(server)),
			"name a file with one in network.token_file; 'bucket-relay token new' makes it. Members without a network key are http://"
	}
	return "", ""
}

// isSecured reports whether a listener authenticates its clients. The admin API of a client node
// does not.
func (c Config) isSecured(l listener) bool {
	return c.Security.KeyFile != "" || c.Security.TokenFile != "" && l.what != "http"
}

// howToSecure returns the first part of the remedy for an unsecured listener.
func (c Config) howToSecure() string {
	switch {
	case c.Kind() != KindClient:
		return "give the nodes a network.key_file, "
	case c.Security.TokenFile == "":
		return "give the node a network.token_file, "
	}
	return ""
}
