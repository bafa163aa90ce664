package httpapi

// The limits of a [SiteAccount].
const (
	maxSiteLeftOut = 5       // reasons
	maxSitePath    = 200     // bytes
	maxSiteBytes   = 1 << 56 // sums of sizes do not overflow
)

// SiteAccount is the part of a [SiteSpool] that only an outbox has. Version 0.7.0 and older omit it.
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
