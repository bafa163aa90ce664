package expect

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// compareInterval is the time between two comparisons of the members' settings.
	compareInterval = 30 * time.Second
	// rolloutGrace is how long the members may differ in expect before that needs an operator.
	rolloutGrace = 10 * time.Minute
	// notifyBytes is the length of the checksum of the webhooks. Their URLs are secrets, and a longer checksum
	// would confirm a guess. This length fits one guess in 65,536, and misses a difference as rarely.
	notifyBytes = 2
	expectBytes = 8
)

// checksums summarizes the settings that all members should share. The order of entries does not matter, and
// neither does whether a URL comes from a file.
func checksums(expect []config.Expectation, hooks []config.Webhook) httpapi.SharedSettings {
	var rules, webhooks []string
	entries := map[string]string{}
	for _, e := range expect {
		entries[e.Name] = e.Options().After(e.Cluster)
		rules = append(rules, fmt.Sprintf("%q %q %q %q %q %d",
			e.Name, e.Cluster, e.Match, slices.Sorted(slices.Values(e.From)), slices.Sorted(slices.Values(e.Window)), e.Every))
	}
	for _, w := range hooks {
		webhooks = append(webhooks, fmt.Sprintf("%q %q %t %d", string(w.URL), w.Format, w.TextOnly, w.SilentAfter))
	}
	return httpapi.SharedSettings{
		Expect:       checksum(rules, expectBytes),
		Notify:       checksum(webhooks, notifyBytes),
		Webhooks:     len(hooks),
		Expectations: entries,
	}
}

func checksum(lines []string, length int) string {
	if len(lines) == 0 {
		return ""
	}
	slices.Sort(lines)
	sum := sha256.Sum256([]byte(strings.Join(lines, "\n")))
	return hex.EncodeToString(sum[:length])
}

// comparison finds the members whose settings differ from this member's. It is not safe for concurrent use.
type comparison struct {
	own         httpapi.SharedSettings
	others      map[string]httpapi.SharedSettings // the last response by node id
	compared    time.Time
	differSince time.Time // since when expect has differed; zero if it does not
}

// refresh queries the other members if that is due. A member that fails keeps its last response.
func (c *comparison) refresh(ctx context.Context, own httpapi.SharedSettings, others []query.Member) {
	isRollout := !c.differSince.IsZero() && time.Since(c.differSince) < rolloutGrace // the next reload may end the difference
	isUnchanged := own.Expect == c.own.Expect && own.Notify == c.own.Notify
	if !isRollout && isUnchanged && len(others) == len(c.others) && time.Since(c.compared) < compareInterval {
		return
	}
	responses := make([]httpapi.SharedSettings, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() {
			settings, failure := m.Settings(ctx)
			if failure == "" {
				responses[i] = settings
			} else if known, isKnown := c.others[m.NodeID]; isKnown && isUnchanged {
				responses[i] = known
			} else {
				responses[i] = own // a member that is down gets the new settings with its start
			}
		})
	}
	wg.Wait()
	c.own = own
	c.compared = time.Now()
	c.others = map[string]httpapi.SharedSettings{}
	for i, m := range others {
		c.others[m.NodeID] = responses[i]
	}
}

// differences returns an issue for each setting that differs. The issues are only advice unless this member has
// expectations, because members without them may have their own webhooks on purpose.
func (c *comparison) differences(self string, others []query.Member, now time.Time) (issues []health.Issue) {
	var expect, notify []string
	all := []memberSettings{{self, c.own}}
	for _, m := range others {
		theirs := c.others[m.NodeID]
		all = append(all, memberSettings{m.Name, theirs})
		if theirs.Expect != c.own.Expect {
			expect = append(expect, m.Name)
		}
		if theirs.Notify != c.own.Notify {
			notify = append(notify, m.Name)
		}
	}
	slices.SortFunc(all, func(a, b memberSettings) int { return httpapi.CompareNames(a.name, b.name) }) // all members print the same cure
	if len(expect) == 0 {
		c.differSince = time.Time{}
	} else if c.differSince.IsZero() {
		c.differSince = now
	}
	hasAlarms := c.own.Expect != "" || c.own.Notify != ""
	if hasAlarms && len(others) == 0 {
		return []health.Issue{onlyMemberIssue(self)}
	}
	add := func(cause string, names []string, d dependence, condition spool.Condition) {
		if isConcerned := hasAlarms || d.member != ""; len(names) == 0 || !isConcerned {
			return
		}
		if c.own.Expect == "" {
			condition.Status = spool.StatusWaiting
			condition.Code = spool.CodeSetting
		}
		issue := health.Subject{Kind: health.KindNode, Name: self}.Issue("shared setting "+cause, condition)
		issue.HidesAlarms = true
		issues = append(issues, issue)
	}
	ofExpect := expectDependence(all)
	ofNotify := webhookDependence(all)
	inExpect := differs("expect", self, expect, ofExpect)
	if now.Sub(c.differSince) >= rolloutGrace {
		inExpect.Status = spool.StatusStuck
	}
	add("expect", expect, ofExpect, inExpect)
	add("notify", notify, ofNotify, differs("notify", self, notify, ofNotify))
	return issues
}

// differs returns the condition for a setting in which other members differ from this member.
func differs(setting, self string, others []string, d dependence) spool.Condition {
	reason := fmt.Sprintf("the setting %s differs between %s and %s", setting, self, list(others))
	if d.member != "" {
		return spool.Waiting(spool.CodeConfiguration, reason+", so alarms would end with the loss of "+d.member, d.cure)
	}
	return spool.Waiting(spool.CodeConfiguration, reason,
		message.Format("give all members the same %s with %s and %s, so that the alarms do not depend on which members run",
			setting, message.Run("add").With("--"+setting).Mention(), message.Run("close").With("--"+setting).Mention()))
}
