package keyring

import (
	"crypto/ecdsa"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
)

// Newest returns the ID of the newest network key.
func (r *Ring) Newest() KeyID { return r.keys[0].id }

// Older returns the older of two network keys. An ID that is not in the ring stands for the newest network key.
func (r *Ring) Older(a, b KeyID) KeyID { return r.keys[max(r.indexOf(a), r.indexOf(b))].id }

// indexOf returns the index of a network key in r.keys, or that of the newest if the ring has no such ID.
func (r *Ring) indexOf(id KeyID) int { return max(0, slices.Index(r.IDs(), id)) }

// upTo returns the ring without the network keys that are newer than id.
func (r *Ring) upTo(id KeyID) *Ring { return &Ring{r.keys[r.indexOf(id):]} }

// VerifierOf returns the newest network key whose CA has verified the peer of a connection, or the zero KeyID.
func (r *Ring) VerifierOf(conn *tls.ConnectionState) KeyID {
	by := verifiedBy(conn.VerifiedChains)
	for _, m := range r.keys {
		if slices.Contains(by, m.id) {
			return m.id
		}
	}
	return KeyID{}
}

// ProvenID returns the node id of a public key if the peer of a connection has proved in the handshake that it has the
// private key, and otherwise "". It ignores the name in the peer's certificate, which a stolen network key can forge.
func ProvenID(conn *tls.ConnectionState, public []byte) string {
	if conn == nil || len(conn.PeerCertificates) == 0 {
		return ""
	}
	if key, ok := conn.PeerCertificates[0].PublicKey.(*ecdsa.PublicKey); ok {
		if raw, err := key.Bytes(); err == nil && slices.Equal(raw, public) {
			return clientID(public)
		}
	}
	return ""
}

// Approve returns the signature with which the newest network key admits a device under a site's name and token id.
func (r *Ring) Approve(node, site, token string) string {
	mac := hmac.New(sha256.New, r.keys[0].approvals)
	_, _ = fmt.Fprintf(mac, "%q %q %q", node, site, token) // a hash never fails
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil)[:16])
}

// IsApproved reports whether a signature is the result of [Ring.Approve].
func (r *Ring) IsApproved(node, site, token, signature string) bool {
	return hmac.Equal([]byte(signature), []byte(r.Approve(node, site, token)))
}

// A token's id consists of random bytes and a checksum of these bytes and the ID of the network key.
const idRandomBytes, idSumBytes = 5, 3

func newTokenID(key KeyID) string {
	var random [idRandomBytes]byte
	_, _ = rand.Read(random[:]) // never fails, see crypto/rand
	return tokenID(random[:], key)
}

func tokenID(random []byte, key KeyID) string {
	sum := sha256.Sum256(slices.Concat(random, key[:]))
	return hex.EncodeToString(slices.Concat(random, sum[:idSumBytes]))
}

// IssuerOf returns the ID of the network key that signed the first token with the given id. It returns "" if that
// network key is not in the ring, and for a token that 0.5.0 or earlier has issued. The result is for display, and proves nothing.
func (r *Ring) IssuerOf(token string) string {
	raw, _ := hex.DecodeString(token) // a malformed id matches no network key
	for _, m := range r.keys {
		if len(raw) > idRandomBytes && tokenID(raw[:idRandomBytes], m.id) == token {
			return m.id.String()
		}
	}
	return ""
}
