package httpapi

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const pathSites = "/v1/sites"

// SiteList is the response to GET /v1/sites.
type SiteList struct {
	Sites []Site `json:"sites"` // sorted by name
	// Members has the addresses that the members announce to the sites.
	Members []MemberAddresses `json:"members,omitempty"`
}

// Site is a client node, as the members know it from its last report. Times are in UTC, by the clock
// of the responding member.
type Site struct {
	// Name is unique among the sites and members. A site that asks for a name in use gets the suffix ~
	// and its node id. The node id stands for a name that the member does not know yet.
	Name   string `json:"name"`
	NodeID string `json:"node_id"`
	// Verified is set if the name comes from the site's token instead of its configuration.
	Verified bool   `json:"verified,omitempty"`
	Version  string `json:"version,omitempty"` // empty if the site has sent no report
	Windows  bool   `json:"windows,omitempty"` // the site has reported that it runs Windows
	// WorkerOf is the name of the invitation if the site is a worker of the command work. Such a site may vanish.
	WorkerOf string `json:"worker_of,omitempty"`
	Host     string `json:"host,omitempty"` // the host name that such a worker has reported

	FirstSeen   time.Time `json:"first_seen,omitzero"` // the first contact of this machine; omitted if it is unknown
	LastContact time.Time `json:"last_contact"`
	Silent      bool      `json:"silent,omitempty"`  // the site has missed three heartbeats
	Address     string    `json:"address,omitempty"` // the IP address that the last contact came from
	Server      string    `json:"server,omitempty"`  // name of the member that had the last contact

	// Restored is the time of a restore since which the site has had no contact. The site then counts as silent, and its
	// last contact and its report come from the backup.
	Restored time.Time `json:"restored,omitzero"`

	// Redundancy is omitted if the site has and reaches the addresses of all running members, or if the network has only one address.
	Redundancy SiteRedundancy `json:"redundancy,omitzero"`
	// CutOff is set if the site has fallen silent together with others, and the members have probably lost their own link.
	CutOff bool `json:"cut_off,omitempty"`
	// ClockOffsetS is how many seconds the site's clock is ahead, or behind if it is negative. It is omitted up to 5 minutes.
	ClockOffsetS int64 `json:"clock_offset_s,omitempty"`

	// Reported is when a member received the site's figures. A site sends them only after a change.
	Reported time.Time `json:"reported,omitzero"`

	Backlog int        `json:"backlog"`          // files that wait in the site's outboxes
	Oldest  *time.Time `json:"oldest,omitempty"` // since when the oldest of these files has waited
	Dead    int        `json:"dead"`             // dead letters in the site's outboxes and inboxes
	// Retained counts the files in the site's outboxes that are delivered and not processed. A site reports the
	// files of an outbox once the oldest is 2 minutes old or one has failed.
	Retained Retained `json:"retained,omitzero"`

	// LastSent is when a member last published a file from the site, and LastReceived is when the site last
	// acknowledged a file from a member. Files between two sites do not count.
	LastSent     *time.Time `json:"last_sent,omitempty"`
	LastReceived *time.Time `json:"last_received,omitempty"`

	// The site's condition: the worst of its reported condition, its silence and the state of its token.

	Status string          `json:"status" schema:"Condition"`
	Reason string          `json:"reason,omitempty"`      // why the status is not ok
	Remedy string          `json:"remedy,omitempty"`      // what an operator can do
	Code   spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"` // when the status became waiting or stuck

	// Late has the names of the expectations whose file is overdue from the site. It does not affect Status, because
	// an expectation reports all of its late senders as one problem. Only the list of sites has it.
	Late []string `json:"late,omitempty"`

	Token string `json:"token,omitempty"` // id of the site's token
	// TokenExpires is omitted if the site has no token. If the site is silent or its renewed token has expired, and
	// the token in its token file lasts longer, it is the expiry of that token.
	TokenExpires *time.Time `json:"token_expires,omitempty"`
	Revoked      bool       `json:"revoked,omitempty"`    // the token is revoked
	Collectors   []string   `json:"collectors,omitempty"` // ids of the site's collectors, sorted
	// Rights is omitted if the site's token has no name. For a token that an earlier release has issued, a member outside raft
	// also omits it until the rights are changed.
	Rights  *SiteRights `json:"rights,omitempty"`
	Managed string      `json:"managed,omitempty"` // all, token or off, as in the site's report
	// AppliesSendOptions is set by every site that has a token. Version 0.12.0 asks for an upgrade without it.
	AppliesSendOptions bool `json:"applies_send_options,omitempty"`
	// Unopened has at most 16 scopes of the site's token, such as send:sales, that have no outbox or inbox.
	Unopened []string `json:"unopened,omitempty"`
	// Overridden has at most 16 clusters whose outbox or inbox differs from the options in Rights, because the site's own entry wins.
	Overridden []string `json:"overridden,omitempty"`
	// OwnOptions maps at most 16 clusters to the inbox options that were chosen at the site. A new device inherits them.
	OwnOptions map[string][]string `json:"own_options,omitempty"`
	// OwnEntries has at most 16 flags of join, such as `--copy photos=DIRECTORY,tree`, for the entries of the site's
	// configuration that an invitation cannot recreate.
	OwnEntries []string `json:"own_entries,omitempty"`
	// FixedOptions maps scopes, such as collect:work, to the options that the site's own configuration decides, with their
	// values. It is omitted if the site has not reported them.
	FixedOptions map[string]map[string]string `json:"fixed_options,omitzero"`
	// Sends has the clusters that the site's outboxes have queues for, sorted by name.
	Sends []SiteQueue `json:"sends,omitempty"`
	// Stages has the jobs of the site's outboxes for at most 32 clusters.
	Stages []Stage `json:"stages,omitempty"`
	// FailedAt counts the site's failed jobs by the cluster at which they have failed, which may be a later stage.
	FailedAt map[string]int `json:"failed_at,omitempty"`
	// Spools has the name, kind, counts and condition of at most 16 outboxes and inboxes, and the accounts of the outboxes.
	Spools []Spool `json:"spools,omitempty"`
}

// SiteQueue counts the files that a site has queued for one cluster.
type SiteQueue struct {
	Cluster string `json:"cluster"`
	Queued  int    `json:"queued"`
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since.
func (s *Site) SetCondition(c spool.Condition) {
	s.Status, s.Reason, s.Remedy, s.Since = conditionFields(c)
	s.Code = c.Code
	s.Detail = c.Detail
}

// Condition returns the site's condition.
func (s Site) Condition() spool.Condition {
	return newCondition(s.Status, s.Reason, s.Remedy, s.Since, s.Code, s.Detail)
}

// TokenWarning is how long before its expiry a site's token is a problem, unless it renews itself.
const TokenWarning = 14 * 24 * time.Hour

// IsLockedOut reports whether the site's token is revoked or has expired.
func (s Site) IsLockedOut() bool {
	return s.Revoked || (s.TokenExpires != nil && time.Now().After(*s.TokenExpires))
}

// NeedsNewToken reports whether the site's token has expired or expires within TokenWarning, and does not renew itself.
func (s Site) NeedsNewToken(now time.Time) bool {
	renews := s.Rights != nil && s.Rights.Renews
	return s.TokenExpires != nil && !renews && s.TokenExpires.Sub(now) < TokenWarning
}

// SilentSince returns the time from which the members know that a silent site has had no contact.
func (s Site) SilentSince() time.Time {
	if s.Restored.IsZero() {
		return s.LastContact
	}
	return s.Restored
}

// ClockText describes a site's wrong clock, as in "its clock is 40 days ahead". It returns "" for a correct clock.
func (s Site) ClockText() string {
	const day = 24 * time.Hour
	offset := time.Duration(s.ClockOffsetS) * time.Second
	direction := "ahead"
	if offset < 0 {
		offset = -offset
		direction = "behind"
	}
	unit, name := time.Minute, "minutes"
	switch {
	case offset == 0:
		return ""
	case offset >= 2*day:
		unit = day
		name = "days"
	case offset >= 2*time.Hour:
		unit = time.Hour
		name = "hours"
	}
	return fmt.Sprintf("its clock is %d %s %s", offset.Round(unit)/unit, name, direction)
}

// ClockRemedy says how to correct the site's clock.
func (s Site) ClockRemedy() string {
	if s.Windows {
		return "correct the clock of the site's machine, for example with `w32tm /resync` as administrator"
	}
	return "correct the clock of the site's machine, for example with `timedatectl set-ntp true`"
}

// AwaitsDevice reports whether a site has a valid invitation besides the token with the given id.
func AwaitsDevice(table fsm.Table, site, token string) bool {
	now := time.Now().UnixMilli()
	return slices.ContainsFunc(table.Grants, func(g fsm.Grant) bool {
		if g.Token == token || !strings.EqualFold(g.Site, site) {
			return false
		}
		revoked := table.IsRevoked(g.Token)
		return !revoked && (g.Renews() || g.ExpiresMS > now)
	})
}

// AwaitedRemedy returns the next step for an invited site that has not opened an inbox for which files wait.
func AwaitedRemedy(site string) message.Text {
	return message.Format("pass its invitation to %s on that machine; if the site will not join, run %s, which releases its queues",
		message.Run("join").With("--start").AsRoot().Mention(), message.RunOnMember("sites revoke", message.Site(site)))
}

// LockedOutRemedy returns the next step for a site whose token is revoked or has expired. It does not ask for
// a second invitation, which would revoke the first.
func LockedOutRemedy(table fsm.Table, site, token string) message.Text {
	if AwaitsDevice(table, site, token) {
		return message.Format("pass the new invitation for %s to %s on its new device", message.Site(site), message.Run("join").With("--start").AsRoot().Mention())
	}
	return message.Format("to put the site back in service, run %s", ReplaceCommand(site))
}

// ReplaceCommand returns the command that invites the next device of a site.
func ReplaceCommand(site string) message.Command {
	return message.RunOnMember("invite", message.Site(site)).With("--replace")
}
