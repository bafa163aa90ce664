package httpapi

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The limits of a [SiteReport]. They bound the memory that one site can occupy on every member.
const (
	maxSiteSpools  = 16
	maxSiteQueues  = 32
	maxSiteOptions = 4    // of one inbox
	maxSiteFixed   = 5    // fixed options of one scope
	maxSiteRoutes  = 4    // clusters of one outbox
	maxSiteName    = 100  // bytes of a name or a version
	maxSiteText    = 400  // bytes of a reason or a remedy
	maxSiteDetail  = 1500 // bytes of the JSON of a reason's and a remedy's structure
	maxSiteParts   = 24   // parts and arguments in that structure
	maxSiteAgeS    = 100 * 365 * 24 * 60 * 60
	maxSiteFiles   = 1 << 30
)

// MaxReportList is how many entries of each list in a [SiteReport] a member decodes. It exceeds the limits of all those
// lists, so that [SiteReport.Bounded] still sees which list is too long.
const MaxReportList = 64

// MaxUnlistedRevocations limits [SiteReport.UnlistedRevocations].
const MaxUnlistedRevocations = 32

// SiteReport is the optional body of POST /v1/watch: the state of a client node. It has ages instead
// of times, because the clock of a site may be wrong. Members ignore unknown fields.
type SiteReport struct {
	Name    string `json:"name"` // from the configuration; a name in the token takes precedence
	Version string `json:"version"`
	Level   int    `json:"level,omitempty"`   // the highest feature level that the site supports; 0.12.0 omits it
	Windows bool   `json:"windows,omitempty"` // the site runs Windows
	// Host is the host name of a worker of the command work. Other sites omit it.
	Host string `json:"host,omitempty"`
	// Managed says what the site accepts from the network: all, token (it has no base directory) or off (it has opted
	// out of outboxes and inboxes). A site without a token omits it.
	Managed string `json:"managed,omitempty"`
	// AppliesSendOptions is set by every site that has a token. Version 0.12.0 asks for an upgrade without it.
	AppliesSendOptions bool `json:"applies_send_options,omitempty"`
	// Unopened has at most 16 scopes of the site's token, such as send:sales, that have no outbox or inbox.
	Unopened []string `json:"unopened,omitempty"`
	// Overridden has at most 16 clusters whose outbox or inbox differs from the options of the token, because the site's own entry wins.
	Overridden []string `json:"overridden,omitempty"`
	// OwnOptions maps at most 16 clusters to the inbox options that the site's own entry has and its token lacks.
	OwnOptions map[string][]string `json:"own_options,omitempty"`
	// OwnEntries has at most 16 flags of join, such as `--copy photos=DIRECTORY,tree`, for the entries of the site's
	// configuration that an invitation cannot recreate.
	OwnEntries []string `json:"own_entries,omitempty"`
	// FixedOptions maps at most 16 scopes, such as collect:work, to the options that the site's own configuration decides,
	// with their values. It is omitted by a site whose options exceed the limits.
	FixedOptions map[string]map[string]string `json:"fixed_options,omitzero"`
	// FallbackExpires is the expiry of the token in the site's token file. It is omitted unless that token outlasts
	// the site's renewed token.
	FallbackExpires time.Time `json:"fallback_expires,omitzero"`
	// StoredKey is the id of the network key whose token the site would use after a restart.
	StoredKey string `json:"stored_key,omitempty"`
	// UnlistedRevocations has at most 32 ids of tokens that an earlier table of the site listed as revoked, and the
	// current one does not.
	UnlistedRevocations []string `json:"unlisted_revocations,omitempty"`
	// Reach says which addresses of the members the site has, and which of them work.
	Reach *SiteReach `json:"reach,omitempty"`
	SiteState
	// Spools has at most 16 outboxes and inboxes. Those with the worst status come first.
	Spools []SiteSpool `json:"spools,omitempty"`
	Sends  []SiteQueue `json:"sends,omitempty"` // at most 32
	// Jobs has the site's jobs for at most 32 clusters.
	Jobs SiteStages `json:"jobs,omitzero"`
}

// SiteState has the counts and the condition of a site, or of one of its spools.
type SiteState struct {
	Files   int             `json:"files,omitempty"`    // queued or in flight; for the site, only in outboxes
	OldestS int64           `json:"oldest_s,omitempty"` // age of the oldest of these files in seconds
	Dead    int             `json:"dead,omitempty"`     // dead letters
	Status  string          `json:"status" schema:"Condition"`
	Reason  string          `json:"reason,omitempty"`
	Remedy  string          `json:"remedy,omitempty"`
	Code    spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Detail  *message.Detail `json:"detail,omitempty"`
	SinceS  int64           `json:"since_s,omitempty"` // seconds since the status became waiting or stuck
	// Retained is omitted while all retained files are younger than 2 minutes and none has failed. It has only the
	// counts, and the age in whole seconds.
	Retained Retained `json:"retained,omitzero"`
}

// SiteSpool is an outbox or inbox in a [SiteReport].
type SiteSpool struct {
	Name string `json:"name"`
	Kind Kind   `json:"kind"` // outbox or inbox
	SiteState
	SiteAccount
	// Work is set for an inbox with a worker. It has no files and no rate while its state is ok and all its files are
	// younger than 2 minutes.
	Work *Work `json:"work,omitempty"`
	// Clusters has at most 4 clusters that the rules of an outbox name. It is set only if a worker writes to the outbox.
	Clusters []string `json:"clusters,omitempty"`
}

// Bounded returns a copy of the report that is within the limits. Texts are shortened and lose their
// control characters, and unusable values are dropped. A report is not rejected for exceeding them, because
// the poll that carries it also carries the heartbeats.
func (r SiteReport) Bounded() SiteReport {
	out := SiteReport{Version: boundedText(r.Version, maxSiteName), Managed: boundedText(r.Managed, maxSiteName), SiteState: r.bounded()}
	out.Unopened = boundedNames(r.Unopened)
	out.Overridden = boundedNames(r.Overridden)
	out.OwnOptions = boundedOptions(r.OwnOptions)
	for _, entry := range r.OwnEntries[:min(len(r.OwnEntries), maxSiteSpools)] {
		out.OwnEntries = append(out.OwnEntries, boundedText(entry, maxSiteText))
	}
	out.AppliesSendOptions = r.AppliesSendOptions
	out.StoredKey = boundedText(r.StoredKey, maxSiteName)
	out.Level = r.Level
	out.Windows = r.Windows
	out.FixedOptions = boundedFixedOptions(r.FixedOptions)
	out.Reach = r.Reach.bounded()
	out.Jobs = SiteStagesOf(boundedStages(r.Jobs.List())).WithFailures(r.Jobs.Failures())
	for _, id := range r.UnlistedRevocations {
		if len(out.UnlistedRevocations) < MaxUnlistedRevocations && fsm.CheckIdent(id) == nil {
			out.UnlistedRevocations = append(out.UnlistedRevocations, id)
		}
	}
	if year := r.FallbackExpires.UTC().Year(); year > 1 && year <= 9999 { // JSON cannot encode other years
		out.FallbackExpires = r.FallbackExpires.UTC()
	}
	if !r.Windows && fsm.CheckIdent(r.Host) == nil { // it becomes a part of remedies; work does not run on Windows
		out.Host = r.Host
	}
	if fsm.CheckIdent(r.Name) == nil {
		out.Name = r.Name
	}
	for _, s := range r.Spools {
		if len(out.Spools) < maxSiteSpools && (s.Kind == KindOutbox || s.Kind == KindInbox) {
			out.Spools = append(out.Spools, s.bounded())
		}
	}
	for _, q := range r.Sends {
		if len(out.Sends) < maxSiteQueues && fsm.CheckIdent(q.Cluster) == nil {
			out.Sends = append(out.Sends, SiteQueue{Cluster: q.Cluster, Queued: min(max(q.Queued, 0), maxSiteFiles)})
		}
	}
	return out
}

// bounded also drops the fields that the spool's kind does not have.
func (s SiteSpool) bounded() SiteSpool {
	out := SiteSpool{Name: boundedText(s.Name, maxSiteName), Kind: s.Kind, SiteState: s.SiteState.bounded()}
	if s.Kind == KindInbox {
		out.Work = s.Work.bounded()
		return out
	}
	out.SiteAccount = s.SiteAccount.bounded()
	out.Clusters = boundedNames(s.Clusters[:min(len(s.Clusters), maxSiteRoutes)])
	return out
}

func (s SiteState) bounded() SiteState {
	if !slices.Contains([]string{StatusOK, StatusWaiting}, s.Status) {
		s.Status = StatusStuck // an operator should look at a status that this version does not know
	}
	s.Files = min(max(s.Files, 0), maxSiteFiles)
	s.Dead = min(max(s.Dead, 0), maxSiteFiles)
	s.OldestS = min(max(s.OldestS, 0), maxSiteAgeS)
	s.SinceS = min(max(s.SinceS, 0), maxSiteAgeS)
	s.Reason = boundedText(s.Reason, maxSiteText)
	s.Remedy = boundedText(s.Remedy, maxSiteText)
	s.Code = spool.Code(boundedText(string(s.Code), maxSiteName))
	s.Detail = BoundedDetail(s.Detail)
	s.Retained = boundedRetained(s.Retained)
	return s
}

// Condition returns the condition in a report that was made at the given time.
func (s SiteState) Condition(reported time.Time) spool.Condition {
	c := spool.Condition{Status: spool.Status(s.Status), Reason: s.Reason, Remedy: s.Remedy, Code: s.Code, Detail: s.Detail}
	if !c.OK() {
		c.Since = reported.Add(-time.Duration(s.SinceS) * time.Second)
	}
	return c
}

// BoundedDetail returns the structure of a site's condition or sentence. If it is too large or has control characters, the
// result has no parts, so that members show the bounded reason and remedy instead.
func BoundedDetail(d *message.Detail) *message.Detail {
	if d == nil {
		return nil
	}
	out := message.Detail{
		Node:   boundedText(d.Node, maxSiteName),
		Cause:  boundedText(d.Cause, maxSiteName),
		Site:   true,
		Local:  d.Local,
		Reason: d.Reason,
		Remedy: d.Remedy,
	}
	out.Windows = d.Windows
	if !isAcceptableDetail(out) {
		out.Reason = nil
		out.Remedy = nil
		out.Local = true
	}
	return &out
}

// isAcceptableDetail measures the strings before it encodes them, because escapes can make them six times as long.
func isAcceptableDetail(d message.Detail) bool {
	all := slices.Concat(d.Reason, d.Remedy)
	parts := len(all)
	size := 0
	for _, p := range all {
		size += len(p.Words) + subjectBytes(p.Subject)
	}
	for _, step := range all.Steps() {
		parts += len(step.Args)
		size += len(step.Name) + len(step.Node) + subjectBytes(step.Collector)
		for _, arg := range step.Args {
			size += subjectBytes(&arg)
		}
	}
	if parts > maxSiteParts || size > maxSiteDetail {
		return false
	}
	encoded, _ := json.Marshal(d) // it has only strings and booleans
	return len(encoded) <= maxSiteDetail && !all.ContainsFunc(unicode.IsControl)
}

func subjectBytes(s *message.Subject) int {
	if s == nil {
		return 0
	}
	return len(s.Kind) + len(s.ID) + len(s.Name)
}

// boundedText returns at most limit bytes of text, with spaces instead of control characters.
func boundedText(text string, limit int) string {
	const ellipsis = "…"
	if len(text) > limit {
		text = text[:limit-len(ellipsis)] + ellipsis
	}
	return strings.Clone(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text, "")))
}

// boundedNames limits a list of scopes or clusters.
func boundedNames(names []string) (out []string) {
	for _, name := range names[:min(len(names), maxSiteSpools)] {
		out = append(out, boundedText(name, maxSiteName))
	}
	return out
}

// boundedOptions limits the options of a site's inboxes.
func boundedOptions(all fsm.InboxOptions) (out fsm.InboxOptions) {
	for _, cluster := range all.Clusters() {
		if options := all[cluster]; len(out) < maxSiteSpools && fsm.CheckIdent(cluster) == nil {
			out = out.Edited(fsm.InboxOptions{cluster: boundedNames(options[:min(len(options), maxSiteOptions)])}, nil)
		}
	}
	return out
}

// boundedFixedOptions returns nil if the options exceed a limit, because a part of them would pass for all.
func boundedFixedOptions(all map[string]map[string]string) map[string]map[string]string {
	if len(all) > maxSiteSpools {
		return nil
	}
	isBounded := func(text string) bool { return text == boundedText(text, maxSiteName) }
	for scope, options := range all {
		if !isBounded(scope) || len(options) > maxSiteFixed {
			return nil
		}
		for name, value := range options {
			if !isBounded(name) || !isBounded(value) {
				return nil
			}
		}
	}
	return maps.Clone(all)
}

// The limits of a [SiteAccount].
const (
	maxSiteLeftOut = 5       // reasons
	maxSitePath    = 200     // bytes
	maxSiteBytes   = 1 << 56 // sums of sizes do not overflow
)

// SiteAccount is the part of a [SiteSpool] that only an outbox has.
type SiteAccount struct {
	Path    string   `json:"path,omitempty"`    // of the outbox, or of the directory that is copied into it
	Copied  bool     `json:"copied,omitempty"`  // the files stay in that directory
	Account *Account `json:"account,omitempty"` // omitted unless the outbox is open
	// LeftOut has at most 5 reasons. If the site has more, the last has the kind other and counts the rest.
	LeftOut []LeftOut `json:"left_out,omitempty"`
}

// SiteAccountOf returns the account of an outbox for a report.
func SiteAccountOf(s Spool) SiteAccount {
	a := SiteAccount{Path: s.Path, Account: s.Account, LeftOut: s.LeftOut}
	if s.Copy != nil {
		a.Path = s.Copy.Path
		a.Copied = true
	}
	return a
}

// Fill is the inverse of [SiteAccountOf]. The outbox gets its own copy of the account, and shares LeftOut.
func (a SiteAccount) Fill(s *Spool) {
	counts := Account{Counting: true}
	if a.Account != nil {
		counts = *a.Account
		s.Account = &counts
	}
	s.LeftOut = a.LeftOut
	if !a.Copied {
		s.Path = a.Path
		return
	}
	// An older command line calls the files done that are neither in the backlog nor unsent.
	s.Copy = &Copy{
		Path:         a.Path,
		Files:        counts.Files(),
		Backlog:      counts.ToGo,
		BacklogBytes: counts.ToGoBytes,
		Unsent:       counts.Failed,
		Scanning:     counts.Counting,
	}
}

func (a SiteAccount) bounded() SiteAccount {
	out := SiteAccount{Path: boundedText(a.Path, maxSitePath), Copied: a.Copied}
	if c := a.Account; c != nil {
		out.Account = &Account{
			Delivered:      boundedEntries(c.Delivered),
			ToGo:           boundedEntries(c.ToGo),
			Failed:         boundedEntries(c.Failed),
			LeftOut:        boundedEntries(c.LeftOut),
			DeliveredBytes: boundedBytes(c.DeliveredBytes),
			ToGoBytes:      boundedBytes(c.ToGoBytes),
			SentBytes:      boundedBytes(min(c.SentBytes, c.ToGoBytes)),
			BytesPerS:      boundedBytes(c.BytesPerS),
			LeftS:          min(max(c.LeftS, 0), maxSiteAgeS),
			Counting:       c.Counting,
			Directories:    boundedEntries(c.Directories),
		}
	}
	for _, l := range a.LeftOut {
		entries := boundedEntries(l.Entries)
		if len(out.LeftOut) == maxSiteLeftOut {
			last := &out.LeftOut[maxSiteLeftOut-1]
			last.Kind = "other"
			last.Reason = "is left out for another reason"
			last.Entries += min(entries, maxSiteFiles-last.Entries)
			continue
		}
		out.LeftOut = append(out.LeftOut, LeftOut{
			Kind:    boundedText(l.Kind, maxSiteName),
			Reason:  boundedText(l.Reason, maxSiteName),
			Entries: entries,
			Sample:  boundedText(l.Sample, maxSiteName),
		})
	}
	return out
}

func boundedEntries(n int) int { return min(max(n, 0), maxSiteFiles) }

func boundedBytes(n int64) int64 { return min(max(n, 0), maxSiteBytes) }
