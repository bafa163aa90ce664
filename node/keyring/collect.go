package keyring

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
)

// ErrScope is returned for a client node whose token does not allow it to collect for a cluster.
var ErrScope = errors.New("the node's token does not allow collecting for this cluster")

// collectPrefix marks the subject attribute of a client node's certificate that lists its collect
// scopes. Certificates from older members lack that attribute. It is separate from the send scopes,
// which older members grant to the holder of the certificate.
const collectPrefix = "scopes:"

// MayCollect reports whether the token allows its holder to receive the files of a cluster.
func (t Token) MayCollect(cluster string) bool {
	return t.May(ScopeAdmin) || t.May(ScopeCollect+cluster)
}

// collectAttribute lists the scopes of a token that allow collecting.
func collectAttribute(t Token) string {
	return collectPrefix + strings.Join(slices.DeleteFunc(slices.Clone(t.Scopes), func(scope string) bool {
		return scope != ScopeAdmin && !strings.HasPrefix(scope, ScopeCollect)
	}), " ")
}

// CheckCollector returns ErrScope if a connection from [Guard.DialNamed] leads to a client node
// that may not collect for a cluster. If the node's certificate lists no scopes, recorded is
// asked for the scopes of the certificate's token. If recorded is nil or returns nil, the node
// is accepted.
func CheckCollector(conn net.Conn, cluster string, recorded func(token string) []string) error {
	cert := clientCertificate(conn)
	if cert == nil {
		return nil
	}
	token := Token{ID: tokenOf(cert)}
	if scopes, listed := strings.CutPrefix(strings.Join(cert.Subject.Organization, " "), collectPrefix); listed {
		token.Scopes = strings.Fields(scopes)
	} else if recorded == nil {
		return nil
	} else {
		token.Scopes = recorded(token.ID)
		if token.Scopes == nil {
			return nil
		}
	}
	if !token.MayCollect(cluster) {
		return fmt.Errorf("%w: token %s lacks the scope %s%s", ErrScope, token.ID, ScopeCollect, cluster)
	}
	return nil
}

// GrantedToCollect is like [Granted] for the scopes that allow collecting. It does not check the expiry.
func GrantedToCollect(conn *tls.ConnectionState) Token {
	cert := conn.PeerCertificates[0]
	token := Token{ID: tokenOf(cert)}
	if scopes, listed := strings.CutPrefix(strings.Join(cert.Subject.Organization, " "), collectPrefix); listed {
		token.Scopes = strings.Fields(scopes)
	}
	return token
}

// PeerToken returns the id of the token of the client node that a connection from [Guard.DialNamed] leads to,
// or "" for any other peer.
func PeerToken(conn net.Conn) string {
	if cert := clientCertificate(conn); cert != nil {
		return tokenOf(cert)
	}
	return ""
}

// IsAdmin reports whether the identity is a client node whose certificate lists the scope admin.
func (i *Identity) IsAdmin() bool {
	own := i.state.Load().own
	if own == nil || own.Leaf == nil {
		return false
	}
	scopes, _ := strings.CutPrefix(strings.Join(own.Leaf.Subject.Organization, " "), collectPrefix)
	return slices.Contains(strings.Fields(scopes), ScopeAdmin)
}
