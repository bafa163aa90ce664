package sftp

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// credentials are the contents of the files that Config names.
type credentials struct {
	signers     []ssh.Signer
	password    string
	hasPassword bool
}

func readCredentials(cfg Config) (c credentials, err error) {
	if cfg.PasswordFile != "" {
		c.hasPassword = true
		c.password, err = readSecret(cfg.PasswordFile)
		if err != nil {
			return c, fmt.Errorf("cannot read the password: %w", err)
		}
	}
	if cfg.Identity == "" {
		return c, nil
	}
	text, err := os.ReadFile(cfg.Identity)
	if err != nil {
		return c, fmt.Errorf("cannot read the private key: %w", err)
	}
	signer, err := ssh.ParsePrivateKey(text)
	if _, encrypted := errors.AsType[*ssh.PassphraseMissingError](err); encrypted {
		var passphrase string
		if cfg.PassphraseFile == "" {
			// the server must not see the passphrase
			passphrase = c.password
			c = credentials{}
		} else if passphrase, err = readSecret(cfg.PassphraseFile); err != nil {
			return c, fmt.Errorf("cannot read the passphrase: %w", err)
		}
		if passphrase == "" {
			return c, fmt.Errorf("the private key %s is encrypted, so --passphrase-file must contain its passphrase", cfg.Identity)
		}
		signer, err = ssh.ParsePrivateKeyWithPassphrase(text, []byte(passphrase))
	}
	if err != nil {
		return c, explainKey(cfg.Identity, text, err)
	}
	c.signers = append([]ssh.Signer{signer}, certifiedSigners(cfg.Identity, signer)...)
	return c, nil
}

func readSecret(path string) (string, error) {
	text, err := os.ReadFile(path)
	return strings.TrimRight(string(text), "\r\n"), err
}

// certificateFile returns the file in which OpenSSH looks for the certificate of a private key.
func certificateFile(identity string) string {
	if identity == "" {
		return ""
	}
	return identity + "-cert.pub"
}

// CredentialFiles returns the paths that a login reads its credentials from. Unused ones are "".
func (c Config) CredentialFiles() []string {
	return []string{c.Identity, certificateFile(c.Identity), c.PassphraseFile, c.PasswordFile}
}

// certifiedSigners returns the key with its certificate, if it has one. Like OpenSSH, it ignores a file
// that does not fit the key.
func certifiedSigners(identity string, signer ssh.Signer) []ssh.Signer {
	text, err := os.ReadFile(certificateFile(identity))
	if err != nil {
		return nil
	}
	key, _, _, _, _ := ssh.ParseAuthorizedKey(text) // nil after an error
	if cert, ok := key.(*ssh.Certificate); ok {
		if certified, err := ssh.NewCertSigner(cert, signer); err == nil {
			return []ssh.Signer{certified}
		}
	}
	return nil
}

// explainKey says why a file is not a usable private key, and names the command that converts it.
func explainKey(path string, text []byte, err error) error {
	has := func(header string) bool { return bytes.Contains(text, []byte(header)) }
	_, _, _, _, notPublic := ssh.ParseAuthorizedKey(text)
	puttygen := fmt.Sprintf("convert it with `puttygen %s -O private-openssh -o %s`", message.ShellWord(path), message.ShellWord(path+".openssh"))
	rewrite := fmt.Sprintf("rewrite it with `ssh-keygen -p -Z aes256-ctr -f %s`", message.ShellWord(path))
	switch {
	case errors.Is(err, x509.IncorrectPasswordError):
		return fmt.Errorf("the passphrase of the private key %s is wrong; put the passphrase in --passphrase-file, and only the account's password in --password-file", path)
	case has("PuTTY-User-Key-File-"):
		return fmt.Errorf("the private key %s has the format of PuTTY; %s", path, puttygen)
	case has("BEGIN SSH2 ENCRYPTED PRIVATE KEY"):
		return fmt.Errorf("the private key %s has the format of ssh.com; %s", path, puttygen)
	case notPublic == nil, has("PUBLIC KEY--"), has("BEGIN SSH2 PUBLIC KEY"):
		return fmt.Errorf("%s is a public key, but --identity needs the private key", path)
	case has("BEGIN ENCRYPTED PRIVATE KEY"):
		return fmt.Errorf("the private key %s has the format of encrypted PKCS #8; %s", path, rewrite)
	case strings.Contains(err.Error(), "unknown cipher"):
		return fmt.Errorf("the private key %s is encrypted with an unsupported cipher; %s", path, rewrite)
	case has("BEGIN DSA PRIVATE KEY"), strings.Contains(err.Error(), "unhandled key type"):
		return fmt.Errorf("the private key %s has an unsupported type, such as DSA or a hardware key; create another with `ssh-keygen -t ed25519`, and send its public key to the server's operator", path)
	}
	return fmt.Errorf("cannot use the private key %s (%w); if OpenSSH accepts it, %s", path, err, rewrite)
}
