package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// SiteRights says what the network lets a site do. The cluster * stands for all clusters.
type SiteRights struct {
	Send    []string `json:"send,omitempty"`    // clusters, sorted
	Collect []string `json:"collect,omitempty"` // clusters, sorted
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate, send_window or keep.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`
	// Options maps clusters to the options of their inboxes: by-sender, processed, replace, results or worker.
	Options        map[string][]string `json:"options,omitempty"`
	Subdirectories bool                `json:"subdirectories,omitempty"` // its outboxes and inboxes include subdirectories
	Renews         bool                `json:"renews,omitempty"`         // the site gets a new token before its token expires
	// Lifetime is the lifetime of each token of a site that renews.
	Lifetime string `json:"lifetime,omitempty" example:"8760h0m0s"`
	// Expires is the hard limit of a site that does not renew.
	Expires time.Time `json:"expires,omitzero"`
	// State is current if the site's token has these rights, pending if the site has yet to fetch that token,
	// and differs if its token has changes that the network has lost. Only the list of sites has it.
	State string `json:"state,omitempty"`
}

// The values of SiteRights.State.
const (
	RightsCurrent = "current"
	RightsPending = "pending"
	RightsDiffers = "differs"
)

// The values of SiteReport.Managed and Site.Managed. A site without a token reports none.
const (
	ManagedAll   = "all"   // the site fetches tokens, and opens outboxes and inboxes for its rights
	ManagedToken = "token" // the site fetches tokens, but has no base directory
	ManagedOff   = "off"   // the site fetches tokens, but has opted out of outboxes and inboxes
)

// TokenRights is what a site's token states. A member has verified its signature.
type TokenRights struct {
	Grant fsm.Grant `json:"grant"` // the grant for which the token was issued
	Made  time.Time `json:"made"`
}

// RightsOf converts a grant to its wire format.
func RightsOf(g fsm.Grant) SiteRights {
	r := SiteRights{Options: g.ActiveOptions(), SendOptions: g.ActiveSendOptions(), Subdirectories: g.Subdirectories, Renews: g.Renews()}
	for _, scope := range slices.Compact(slices.Sorted(slices.Values(g.Scopes))) {
		switch kind, cluster, _ := strings.Cut(scope, ":"); kind {
		case "send":
			r.Send = append(r.Send, cluster)
		case "collect":
			r.Collect = append(r.Collect, cluster)
		}
	}
	if g.Renews() {
		r.Lifetime = (time.Duration(g.LifetimeMS) * time.Millisecond).String()
	} else {
		r.Expires = time.UnixMilli(g.ExpiresMS).UTC()
	}
	return r
}

// SiteChange is the body of POST /v1/sites/rights. Rights and options that it does not name stay as they are.
type SiteChange struct {
	// Sites has names, node ids, or patterns with *, ? and [...]. Case is ignored. Each must match a site.
	Sites       []string `json:"sites"`
	Send        []string `json:"send,omitempty"`         // clusters that the sites may send to from now on
	Collect     []string `json:"collect,omitempty"`      // clusters that the sites may collect for from now on
	StopSend    []string `json:"stop_send,omitempty"`    // clusters that they may no longer send to
	StopCollect []string `json:"stop_collect,omitempty"` // clusters that they may no longer collect for; the options return with the right
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate, send_window or keep. An empty value
	// restores the default. Semicolons separate several windows.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`
	// Options maps clusters to the options that their inboxes have from now on: by-sender, processed, replace, results or worker.
	Options        map[string][]string `json:"options,omitempty"`
	StopOptions    map[string][]string `json:"stop_options,omitempty"`   // options that the inboxes no longer have
	Subdirectories *bool               `json:"subdirectories,omitempty"` // whether outboxes and inboxes include subdirectories
	// Renew switches the sites to tokens that renew themselves. A site whose token has a chosen expiry is
	// switched only if Sites has its name instead of a pattern.
	Renew bool `json:"renew,omitempty"`
	// Lifetime is the lifetime of each renewed token. It needs Renew. The default is the current one, or a year.
	Lifetime string `json:"lifetime,omitempty" example:"8760h"`
	DryRun   bool   `json:"dry_run,omitempty"` // report the changes without making them
}

// SitesChanged is the response to POST /v1/sites/rights.
type SitesChanged struct {
	DryRun bool          `json:"dry_run,omitempty"`
	Sites  []SiteChanged `json:"sites"` // all matching sites, sorted by name
}

// SiteChanged is the effect of a [SiteChange] on one site.
type SiteChanged struct {
	Name    string `json:"name"`
	Changed bool   `json:"changed"`
	// Skipped says why the change cannot be made for this site, and what to do.
	Skipped string     `json:"skipped,omitempty"`
	Before  SiteRights `json:"before"`
	After   SiteRights `json:"after"`
	// RemovedCollectors has the ids of the collectors that leave the table with a withdrawn right.
	RemovedCollectors []string `json:"removed_collectors,omitempty"`
	// Overridden maps scopes, such as collect:work, to the options of the change that have no effect, because the site's
	// own configuration gives them another value. After still has the chosen values.
	Overridden map[string][]string `json:"overridden,omitempty"`
	// Silent is set if the site is out of contact or has not joined yet. It catches up at its next contact.
	Silent bool `json:"silent,omitempty"`
}

// GrantList is the body of POST /v1/internal/grants.
type GrantList struct {
	Grants []fsm.Grant `json:"grants"` // sorted by token id
}

// The notes for a site that does not follow the centre yet.
const (
	NoteNoReport = "has not sent a report yet; that happens at the next contact"
	NoteBaseDir  = "cannot open directories for new clusters; add 'managed: { base_dir: /srv/relay }' to the configuration there, give the node's user out/ and in/ in that directory, and reload"
)

// NoteOptedOut is the note for a site that has opted out of its management.
func NoteOptedOut() string {
	return fmt.Sprintf("opted out with 'managed: false'; a new cluster needs %s there", message.Run("add").Mention())
}

// RightsState returns one word that says whether the site follows the centre, and a note if it needs a step or
// lags behind. The word is "-" for a site whose rights the network does not manage.
func (s Site) RightsState() (word, note string) {
	hasUnknownRights := s.Rights == nil && !s.Verified
	clockPreventsReport := s.Version == "" && s.ClockOffsetS != 0
	switch {
	case s.Token == "" || s.Revoked || hasUnknownRights || clockPreventsReport:
		return "-", ""
	case s.WorkerOf != "": // its rights never change
		return "current", ""
	case s.Managed == "":
		return RightsPending, NoteNoReport
	case s.Rights != nil && s.Rights.State == RightsDiffers:
		return RightsDiffers, "has changes of its rights that the network has lost; " + message.Run("sites adopt").Mention().String() + " lists them"
	case s.Rights != nil && s.Rights.State == RightsPending:
		return "pending", "not caught up with 'sites set' yet; that happens at the next contact"
	case len(s.Overridden) > 0 && len(s.Unopened) == 0:
		chosen := cmp.Or(strings.Join(s.OptionFlags(s.Overridden...), " "), "none")
		return "overridden", "the site's own entry for " + strings.Join(s.Overridden, ", ") +
			" differs from the options of 'sites set' (" + chosen + "), and wins; change its options there with " + message.Run("add").Mention().String()
	case s.Managed == ManagedToken:
		return "no-base-dir", NoteBaseDir
	case s.Managed == ManagedOff && len(s.Unopened) > 0:
		return "opted-out", NoteOptedOut()
	case s.Managed == ManagedOff:
		return "opted-out", ""
	case len(s.Unopened) > 0: // the site's status has the cause
		return "pending", "no directory for " + strings.Join(s.Unopened, ", ")
	}
	return "current", ""
}

// OptionFlags returns the options that the centre has chosen for some clusters of the site, or by default for all of
// them. Each item is a flag with its value, such as "--send sales,ordered".
func (s Site) OptionFlags(clusters ...string) (flags []string) {
	if s.Rights == nil {
		return nil
	}
	add := func(flag, cluster string, words []string) {
		if isWanted := len(clusters) == 0 || slices.Contains(clusters, cluster); isWanted && len(words) > 0 {
			flags = append(flags, flag+" "+cluster+","+strings.Join(words, ","))
		}
	}
	for _, cluster := range slices.Sorted(maps.Keys(s.Rights.SendOptions)) {
		var words []string
		for name, value := range s.Rights.SendOptions[cluster] {
			if strings.ContainsAny(value, ",; ") {
				value = `"` + value + `"`
			}
			words = append(words, strings.TrimSuffix(name+"="+value, "=true"))
		}
		slices.Sort(words)
		add("--send", cluster, words)
	}
	for _, cluster := range slices.Sorted(maps.Keys(s.Rights.Options)) {
		add("--collect", cluster, s.Rights.Options[cluster])
	}
	return flags
}
