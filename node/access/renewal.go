package access

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Certified is the response to POST /v1/certificate.
type Certified struct {
	keyring.Credentials
	// Token is the site's next token, if one is due. The certificate was then issued for that token.
	Token string `json:"token,omitempty"`
	// HasLostChanges is set if the site's token has changes of its rights that the network lacks.
	HasLostChanges bool `json:"has_lost_changes,omitempty"`
}

// LostRightsRemedy returns the remedy for a site whose token has changes that the network lacks.
func LostRightsRemedy() message.Text {
	return message.Format("run %s, which lists the changes, and with --yes gives the network the rights in the token; to overrule a change, name it in %s",
		message.RunOnMember("sites adopt"), message.Run("sites set").Mention())
}

// Fault returns a stuck condition while the members refuse this machine, or say that its token has changes that they
// lack. It does not block.
func (c *Control) Fault() spool.Condition {
	if c.client == nil {
		return spool.Condition{}
	}
	if refusal := c.client.refusal(); !refusal.OK() || !c.client.hasLostChanges.Load() {
		return refusal
	}
	return spool.Stuck(spool.CodeToken, "this site's token has changes of its rights that the network has lost, as after a restore; "+
		"the site keeps its outboxes and inboxes meanwhile", LostRightsRemedy())
}

// saveToken stores a token from a member before it takes effect. The previous token stays valid until it expires,
// so a crash at any point leaves a token with which the node fetches the next one again. For the same reason, a
// failure does not keep the node from using the token. Only CertificateLoop may call it.
func (cc *clientCredentials) saveToken(text string) {
	if cc.tokenFile.Err() == nil {
		cc.lastStored.Store(&cc.current.Load().token)
	}
	cc.unsaved = ""
	if err := cc.backlog.Write(cc.tokenFile, []byte(text+"\n")); err != nil {
		cc.unsaved = text
		cc.log.Error("cannot save the renewed token; after a restart, this node would use an older one", "err", err, "remedy", "make data_dir writable")
	}
}

// checkInterval returns how often the node requests a certificate, and with it the next token. The member decides
// whether a token is due, so the node's clock does not matter.
func (cc *clientCredentials) checkInterval() time.Duration {
	if t := cc.current.Load().token; t.Renews {
		return min(renewalInterval, max(t.Expires.Sub(t.Made), MinValidity)/renewalFraction)
	}
	return renewalInterval
}

// wantedRevision returns the revision of the node's rights in the table. outdated is false if the node's token has it,
// and the table offers no new network key.
func (cc *clientCredentials) wantedRevision(table fsm.Table) (revision uint64, outdated bool) {
	token := cc.current.Load().token
	grant, listed := table.Grant(token.ID)
	hasOtherRevision := listed && grant.Revision != token.Revision
	return grant.Revision, hasOtherRevision || cc.isOfferedNewKey(table)
}

// fallbackToken is the token in a site's token file. It outlasts its renewals if their lifetime was shortened.
type fallbackToken struct {
	text    string
	expires time.Time
	key     keyring.KeyID
}

func (cc *clientCredentials) setFallback(text string) {
	_, token, _ := keyring.FromToken(text) // package config has rejected an invalid token
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.fallback = fallbackToken{text, token.Expires, token.Key}
}

func (cc *clientCredentials) fallbackOutlastsLocked() bool {
	own := cc.current.Load()
	return cc.fallback.text != "" && cc.fallback.key == own.token.Key && cc.fallback.expires.After(own.token.Expires)
}

// FallbackExpiry returns when the token in a site's token file expires, if that is later than the expiry of the
// token in effect. The site can renew its token until then. Otherwise the result is zero.
func (c *Control) FallbackExpiry() time.Time {
	if c.client == nil {
		return time.Time{}
	}
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	if c.client.fallbackOutlastsLocked() {
		return c.client.fallback.expires
	}
	return time.Time{}
}
