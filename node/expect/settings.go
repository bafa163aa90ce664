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
	"github.com/bucket-relay/bucket-relay/node/query"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// compareInterval is the time between two comparisons of the members' settings.
	compareInterval = 30 * time.Second
	// rolloutGrace is how long the members may differ in expect before that needs an operator.
	rolloutGrace = 10 * time.Minute
	// notifyBytes is the length of the checksum of the webhooks. Their URLs are secrets, and a longer checksum
	// would confirm a guess. This one fits one guess in 65,536, and misses a difference as rarely.
	notifyBytes = 2
	expectBytes = 8
)

// checksums summarizes the settings that all members should share. The order of entries does not matter, and
// neither does whether a URL comes from a file.
func checksums(expect []config.Expectation, hooks []config.Webhook) httpapi.SharedSettings {
	var rules, webhooks []string
	for _, e := range expect {
		rules = append(rules, fmt.Sprintf("%q %q %q %q %q %d", e.Name, e.Cluster, e.Match, slices.Sorted(slices.Values(e.From)), slices.Sorted(slices.Values(e.Window)), e.Every))
	}
	for _, w := range hooks {
		webhooks = append(webhooks, fmt.Sprintf("%q %q %t %d", string(w.URL), w.Format, w.TextOnly, w.SilentAfter))
	}
	return httpapi.SharedSettings{Expect: checksum(rules, expectBytes), Notify: checksum(webhooks, notifyBytes)}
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
	others      map[string]*httpapi.SharedSettings // the last response by node id; nil for an older version
	compared    time.Time
	differSince time.Time // since when expect has differed; zero if it does not
}

// refresh queries the other members if that is due. A member that fails keeps its last response.
func (c *comparison) refresh(ctx context.Context, own httpapi.SharedSettings, others []query.Member) {
	isRollout := !c.differSince.IsZero() && time.Since(c.differSince) < rolloutGrace // the next reload may end the difference
	if !isRollout && own == c.own && len(others) == len(c.others) && time.Since(c.compared) < compareInterval {
		return
	}
	responses := make([]*httpapi.SharedSettings, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() {
			var failure string
			if responses[i], failure = m.Settings(ctx); failure == "" {
				return
			}
			var isKnown bool
			if responses[i], isKnown = c.others[m.NodeID]; !isKnown || own != c.own {
				responses[i] = &own // a member that is down gets the new settings with its start
			}
		})
	}
	wg.Wait()
	c.own, c.compared, c.others = own, time.Now(), map[string]*httpapi.SharedSettings{}
	for i, m := range others {
		c.others[m.NodeID] = responses[i]
	}
}

// differences returns a warning for each setting that differs. If this member has expectations, it also returns
// issues, because a leader with other settings does not report them. A difference in notify alone is no issue:
// members without expectations may have their own webhooks on purpose.
func (c *comparison) differences(self string, others []query.Member, now time.Time) (warnings []string, issues []health.Issue) {
	var expect, notify, older []string
	for _, m := range others {
		theirs := c.others[m.NodeID]
		if theirs == nil {
			older = append(older, m.Name)
			continue
		}
		if theirs.Expect != c.own.Expect {
			expect = append(expect, m.Name)
		}
		if theirs.Notify != c.own.Notify {
			notify = append(notify, m.Name)
		}
	}
	if len(expect) == 0 {
		c.differSince = time.Time{}
	} else if c.differSince.IsZero() {
		c.differSince = now
	}
	add := func(cause string, names []string, condition spool.Condition) {
		if len(names) == 0 {
			return
		}
		if warnings = append(warnings, condition.Reason+"; "+condition.Remedy); c.own.Expect != "" {
			issues = append(issues, health.Subject{Kind: health.KindNode, Name: self}.Issue("shared setting "+cause, condition))
		}
	}
	differs := func(setting string, names []string) spool.Condition {
		return spool.Waiting(spool.CodeConfiguration, fmt.Sprintf("the setting %s of %s differs from that of %s", setting, self, list(names)),
			message.Format("give all members the same %s and reload each, because only the leader reports sites and missing files", setting))
	}
	inExpect := differs("expect", expect)
	if now.Sub(c.differSince) >= rolloutGrace {
		inExpect.Status = spool.StatusStuck
	}
	add("expect", expect, inExpect)
	add("notify", notify, differs("notify", notify))
	if c.own.Expect != "" {
		add("version", older, spool.Waiting(spool.CodeConfiguration, "an older version without the setting expect runs on "+list(older), "upgrade all members, because only the leader reports missing files"))
	}
	return warnings, issues
}
