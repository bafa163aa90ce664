package config

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// Security configures authentication and TLS. A node without a network key or token accepts every
// client that can reach it.
type Security struct {
	// KeyFile is the absolute path of the file with the network keys, one per line, or empty.
	KeyFile string
	// Keys holds the network keys from KeyFile. It is nil if there is no KeyFile.
	Keys *keyring.Ring
	// TokenFile is the absolute path of the file with a client node's token, or empty. A client
	// node has no network key.
	TokenFile string
	// Token is the content of TokenFile, or empty. A reload may change it.
	Token Secret
	// PlainFrom lists the addresses that may send files and registrations without encryption or a
	// token, as bucket-relay for Node.js does. A reload may change it.
	PlainFrom []netip.Prefix
	// HTTPS is the operator's own certificate. A reload may change it.
	HTTPS HTTPS
}

const remedyKeyMode = "run: chmod 600 %s"

// loadKeys reads the network keys from KeyFile.
func (c *Config) loadKeys() (ps Problems) {
	path := c.Security.KeyFile
	if path == "" {
		return nil
	}
	text, ps := c.readSecret("network.key_file", path, "make a key with 'bucket-relay key new', once, and copy it to all nodes")
	if len(ps) > 0 {
		return ps
	}
	var err error
	if c.Security.Keys, err = keyring.ParseRing(string(text)); err != nil {
		ps.add(c.at("network.key_file"), "copy the file of another node, or make a first one with 'bucket-relay key new'", "network.key_file: %s: %v", path, withoutRemedy(err))
	}
	return ps
}

// withoutRemedy strips the advice from an error message, for a problem that has its own remedy.
func withoutRemedy(err error) error {
	what, _, _ := strings.Cut(err.Error(), "; ")
	return errors.New(what)
}

// isSecret reports whether only its owner can access a file. Group access is allowed if root owns
// the file. Any mode is allowed for secrets that systemd, Docker or Kubernetes provide, because
// only one service can see them.
func isSecret(path string, info fs.FileInfo) bool {
	const group, others = 0o070, 0o007
	mode := info.Mode().Perm()
	if runtime.GOOS == "windows" || mode&(group|others) == 0 || mode&others == 0 && ownedByRoot(info) {
		return true
	}
	dir := filepath.Dir(path)
	_, notKubernetes := os.Lstat(filepath.Join(dir, "..data"))
	return dir == os.Getenv("CREDENTIALS_DIRECTORY") || dir == "/run/secrets" || notKubernetes == nil
}

// prefixes reads IP addresses and CIDR prefixes.
func (r *reader) prefixes(to *[]netip.Prefix) take {
	return func(n ast.Node, path string) {
		var texts []string
		r.texts(&texts)(n, path)
		for _, text := range texts {
			prefix, err := netip.ParsePrefix(text)
			if ip, notIP := netip.ParseAddr(text); notIP == nil {
				prefix, err = netip.PrefixFrom(ip, ip.BitLen()), nil
			}
			if err != nil {
				r.problems.add(r.at(n), "write IP addresses or networks: [127.0.0.1, 10.0.5.0/24]", "%s: %s is neither an IP address nor a network", last(path), quote(text))
				continue
			}
			*to = append(*to, prefix.Masked())
		}
	}
}

// checkSecurity rejects inconsistent security settings.
func (c Config) checkSecurity(ps *Problems) {
	if len(c.Security.PlainFrom) > 0 && c.Security.KeyFile == "" && c.Security.TokenFile == "" {
		ps.add(c.at("plain_from"), "write network.key_file, or leave plain_from out", "plain_from lets some in without a key, and there is none: everybody is")
	}
	if at := c.at("https"); c.Security.HTTPS != (HTTPS{}) && c.Kind() == KindClient {
		ps.add(at, "leave it out here, and give it to the members", "https is for nodes with a network key; a client node has its certificate from them")
	} else if c.Security.HTTPS != (HTTPS{}) && c.Security.KeyFile == "" {
		ps.add(at, "make a key with 'bucket-relay key new', and name it in network.key_file",
			"https needs a network key: without one whoever reaches the node may read, send and change everything, encrypted or not")
	}
	if c.Security.KeyFile != "" && c.Kind() == KindClient {
		ps.add(c.at("network.key_file"), "write network.token_file instead, with what 'bucket-relay token new' prints", "a client node never has the network key")
	}
}
