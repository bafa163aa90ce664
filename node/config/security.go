package config

import (
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Security configures authentication and TLS. A node without a network key or token accepts every
// client that can reach it.
type Security struct {
	// KeyFile is the absolute path of the file with the network keys, one per line, or empty.
	KeyFile string `setting:"-"`
	// Keys holds the network keys from KeyFile. It is nil if there is no KeyFile.
	Keys *keyring.Ring `setting:"network.key_file,reload"`
	// TokenFile is the absolute path of the file with a client node's token, or empty. A client
	// node has no network key.
	TokenFile string `setting:"-"`
	// Token is the content of TokenFile or its renewal in the data directory, or empty. A reload may change it.
	Token Secret `setting:"network.token_file,reload"`
	// TokenInFile is the content of TokenFile, even if Token is its renewal.
	TokenInFile Secret `setting:"-"`
	// PlainFrom lists the addresses that may send files and registrations without encryption or a
	// token, as bucket-relay for Node.js does. A reload may change it.
	PlainFrom []netip.Prefix `setting:"plain_from,reload"`
	// HTTPS is the operator's own certificate. A reload may change it.
	HTTPS HTTPS `setting:"https,reload"`
}

// loadKeys reads the network keys from KeyFile.
func (c *Config) loadKeys() (ps Problems) {
	path := c.Security.KeyFile
	if path == "" {
		return nil
	}
	text, ps := c.readSecret("network.key_file", path, fmt.Sprintf("create one network key with %s and copy it to all members", keyring.NewKeyCommand()))
	if len(ps) > 0 {
		return ps
	}
	var err error
	c.Security.Keys, err = keyring.ParseRing(string(text))
	if err != nil {
		reason, _ := message.Explain(err)
		remedy := message.Format("copy the file from another member, or create the first network key with %s", keyring.NewKeyCommand())
		ps.Add(c.At("network.key_file"), remedy, "network.key_file: %s: %s", path, reason)
	}
	return ps
}

// hasPrivateMode reports whether only its owner can access a file. Group access is allowed if root owns
// the file. Any mode is allowed for secrets that systemd, Docker or Kubernetes provide, because
// only one service can see them.
func hasPrivateMode(path string, info fs.FileInfo) bool {
	uid, _ := perm.IDs(info)
	return isPrivate(path, info.Mode(), uid == 0)
}

func isPrivate(path string, mode fs.FileMode, isRoots bool) bool {
	const group, others = 0o070, 0o007
	isOwnerOnly := mode&(group|others) == 0
	isRootAndGroupOnly := isRoots && mode&others == 0
	if message.ThisSystem.IsWindows() || isOwnerOnly || isRootAndGroupOnly {
		return true
	}
	return IsProvidedSecret(path)
}

// IsProvidedSecret reports whether a file is a secret that systemd, Docker or Kubernetes provides. Such a file can be
// changed only at its source.
func IsProvidedSecret(path string) bool {
	dir := filepath.Dir(path)
	_, statErr := os.Lstat(filepath.Join(dir, "..data"))
	return dir == os.Getenv("CREDENTIALS_DIRECTORY") || dir == "/run/secrets" || statErr == nil
}

// prefixes reads IP addresses and CIDR prefixes.
func (r *reader) prefixes(to *[]netip.Prefix) decodeFunc {
	return func(n ast.Node, path string) {
		var texts []string
		r.texts(&texts)(n, path)
		for _, text := range texts {
			prefix, err := netip.ParsePrefix(text)
			if ip, addrErr := netip.ParseAddr(text); addrErr == nil {
				prefix = netip.PrefixFrom(ip, ip.BitLen())
				err = nil
			}
			if err != nil {
				r.problems.add(r.at(n), "use IP addresses or CIDR ranges, such as [127.0.0.1, 10.0.5.0/24]", "%s: %s is not an IP address or CIDR range", settingName(path), quote(text))
				continue
			}
			*to = append(*to, prefix.Masked())
		}
	}
}

// checkSecurity rejects inconsistent security settings.
func (c Config) checkSecurity(ps *Problems) {
	if len(c.Security.PlainFrom) > 0 && c.Security.KeyFile == "" && c.Security.TokenFile == "" {
		ps.add(c.At("plain_from"), "set network.key_file or remove plain_from", "plain_from has no effect without a network key or token, because all clients are accepted")
	}
	if at := c.At("https"); c.Security.HTTPS != (HTTPS{}) && c.Kind() == KindClient {
		ps.add(at, "remove https here and set it on the members", "https cannot be set on a site, which gets its certificate from the members")
	} else if c.Security.HTTPS != (HTTPS{}) && c.Security.KeyFile == "" {
		ps.Add(at, message.Format("create a network key with %s and set network.key_file", keyring.NewKeyCommand()),
			"https needs a network key: without it, anyone who can reach the node has full access, even over TLS")
	}
	if c.Security.KeyFile != "" && c.Kind() == KindClient {
		ps.Add(c.At("network.key_file"), message.Format("set network.token_file instead, with a token from %s", newTokenCommand()), "network.key_file cannot be set on a site")
	}
}
