package keyring

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"time"
)

// Member and CA certificates never expire. A holder of the network key can create any certificate,
// so expiry would protect nothing. It could also cause failures: a machine without a battery-backed
// clock starts in 1970.
var (
	validFrom  = time.Date(1970, 1, 1, 0, 0, 1, 0, time.UTC)
	validUntil = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// authority is the CA of a network. All members derive the same private key, and each creates its
// own CA certificate. Only the key pair, the subject and the subject key identifier must match.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(k Key) authority {
	key := caKey(k)
	template := caTemplate(k.ID(), &key.PublicKey)
	return authority{mustSign(template, template, &key.PublicKey, key), key}
}

// caKey derives the CA's P-256 private key. It cannot use ecdsa.GenerateKey, which ignores the
// random source that it is given.
func caKey(k Key) *ecdsa.PrivateKey {
	for try := 0; ; try++ {
		purpose := "ca"
		if try > 0 { // probability 2^-32: the scalar was not below the order of the curve
			purpose = fmt.Sprintf("ca %d", try)
		}
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), k.derive(purpose, 32)); err == nil {
			return key
		}
	}
}

const caPrefix = "bucket-relay "

func caName(id KeyID) string { return caPrefix + id.String() }

func caTemplate(id KeyID, public *ecdsa.PublicKey) *x509.Certificate {
	return &x509.Certificate{
		Subject:               pkix.Name{CommonName: caName(id)},
		SubjectKeyId:          subjectKeyID(public),
		NotBefore:             validFrom,
		NotAfter:              validUntil,
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
}

func subjectKeyID(public *ecdsa.PublicKey) []byte {
	sum := sha256.Sum256(publicBytes(public))
	return sum[:20]
}

func publicBytes(public *ecdsa.PublicKey) []byte {
	raw, err := public.Bytes()
	if err != nil {
		panic("keyring: " + err.Error()) // only for a point that is not on the curve
	}
	return raw
}

// mustSign creates a certificate. It panics only for an invalid template, which no input can cause.
func mustSign(template, parent *x509.Certificate, public *ecdsa.PublicKey, by *ecdsa.PrivateKey) *x509.Certificate {
	raw, err := x509.CreateCertificate(rand.Reader, template, parent, public, by)
	if err != nil {
		panic("keyring: " + err.Error())
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		panic("keyring: " + err.Error())
	}
	return cert
}

// anchor returns a root certificate for a CA of which only the public key is known. It is signed
// with a throwaway private key, because verifiers do not check the signature of a root.
func anchor(id KeyID, public *ecdsa.PublicKey) *x509.Certificate {
	throwaway, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic("keyring: " + err.Error())
	}
	root := caTemplate(id, public)
	return mustSign(root, root, public, throwaway)
}

// chain returns the newest CA cross-signed by each older CA, so that peers with only an older
// network key can verify a leaf. The reverse must never be signed: it would admit the holders of an
// old network key after that key is removed.
func (r *Ring) chain() [][]byte {
	var crossSigned [][]byte
	first := r.keys[0].ca
	for _, m := range r.keys[1:] {
		crossSigned = append(crossSigned, mustSign(caTemplate(r.keys[0].id, &first.key.PublicKey), m.ca.cert, &first.key.PublicKey, m.ca.key).Raw)
	}
	return crossSigned
}

// leaf describes a leaf certificate to issue.
type leaf struct {
	subject     pkix.Name
	names       []string
	addresses   []net.IP
	from, until time.Time
}

// sign creates a certificate for a public key and returns it with its chain.
func (r *Ring) sign(l leaf, public *ecdsa.PublicKey) [][]byte {
	first := r.keys[0].ca
	l.subject.CommonName = "bucket-relay"
	cert := mustSign(&x509.Certificate{
		Subject:               l.subject,
		DNSNames:              l.names,
		IPAddresses:           l.addresses,
		NotBefore:             l.from,
		NotAfter:              l.until,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, first.cert, public, first.key)
	return append([][]byte{cert.Raw}, r.chain()...)
}

// issue creates a certificate with a new key pair.
func (r *Ring) issue(l leaf) *tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic("keyring: " + err.Error())
	}
	return &tls.Certificate{Certificate: r.sign(l, &key.PublicKey), PrivateKey: key}
}

// roots returns the CA certificates of the ring.
func (r *Ring) roots() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, m := range r.keys {
		pool.AddCert(m.ca.cert)
	}
	return pool
}

// CA returns the CA certificates in PEM format, for clients such as curl --cacert. They are not
// secret.
func (r *Ring) CA() []byte {
	var out []byte
	for _, m := range r.keys {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: m.ca.cert.Raw})...)
	}
	return out
}
