package sftp

import (
	"crypto/rand"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

func TestHostKeysAreLookedUpAsOpenSSHDoes(t *testing.T) {
	host, authority := mustGenerateKey(t).PublicKey(), mustGenerateKey(t)
	certify := func(principal string) ssh.PublicKey {
		cert := &ssh.Certificate{Key: host, CertType: ssh.HostCert, ValidPrincipals: []string{principal}, ValidBefore: ssh.CertTimeInfinity}
		must(t, cert.SignCert(rand.Reader, authority))
		return cert
	}
	text := func(key ssh.PublicKey) string { return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))) }
	keys := strings.NewReplacer("$KEY", text(host), "$OTHER", text(mustGenerateKey(t).PublicKey()), "$CA", text(authority.PublicKey()))
	const address = "Partner.Test:2222"
	for _, c := range []struct {
		lines   string
		key     ssh.PublicKey
		failure string
	}{
		{"[partner.test]:2222 $KEY", host, ""},
		{"other,[PARTNER.test]:2222 $KEY a long comment here\r", host, ""},
		{"partner.test:2222 $KEY", host, ""},
		{"partner.test $KEY", host, ""},
		{"*.TES? $KEY", host, ""},
		{"nonsense\n# comment\npartner.test $OTHER\npartner.test $KEY", host, ""},
		{knownhosts.HashHostname("[partner.test]:2222") + " $KEY", host, ""},
		{knownhosts.HashHostname("[Partner.Test]:2222") + " $KEY", host, ""},
		{knownhosts.HashHostname("partner.test") + " $KEY", host, ""},
		{"partner.test $OTHER\n[partner.test]:2222 $KEY", host, ""},
		{"partner.test $KEY\n[partner.test]:2222 $OTHER", host, "file:2 has ssh-ed25519"},
		{"[partner.test]:2200 $KEY", host, "is unknown"},
		{"partner-test,partner.test.other,partner?tes $KEY", host, "is unknown"},
		{knownhosts.HashHostname("other") + " $KEY", host, "is unknown"},
		{"*.test,!partner.* $KEY", host, "is unknown"},
		{"", host, "`ssh-keyscan -p 2222 Partner.Test`"},
		{"$KEY", host, "does not have the form"},
		{"partner.test $KEY\n@revoked * $KEY", host, "is revoked"},
		{"@cert-authority *.test $KEY", host, "is unknown"},
		{"@cert-authority *.test $CA", certify("partner.test"), ""},
		{"@cert-authority *.test $CA", certify("other.test"), "certificate that is not accepted"},
		{"@cert-authority *.other $CA", certify("partner.test"), "is unknown"},
		{"@cert-authority *.test $CA\n@revoked * $CA", certify("partner.test"), "is revoked"},
		{"partner.test $CA", certify("partner.test"), "has changed"},
		{"partner.test $KEY", certify("partner.test"), ""},
	} {
		known, err := readHostKeys(address, []string{mustWrite(t, []byte(keys.Replace(c.lines)))})
		if err == nil {
			err = known.verify(address, nil, c.key)
		}
		if (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
			t.Errorf("%q: got %v, want %q", c.lines, err, c.failure)
		}
	}
}

func TestOneKnownHostsFileIsEnough(t *testing.T) {
	host, missing := mustGenerateKey(t).PublicKey(), t.TempDir()+"/missing"
	known, err := readHostKeys("partner.test:22", []string{missing, mustWrite(t, []byte(knownhosts.Line([]string{"partner.test"}, host)))})
	must(t, err)
	must(t, known.verify("partner.test:22", nil, host))
	if _, err := readHostKeys("partner.test:22", []string{missing}); err == nil {
		t.Error("a missing file is accepted")
	}
}
