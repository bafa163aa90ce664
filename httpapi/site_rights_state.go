package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The steps that a site needs before it follows the centre.
const (
	NoteUpgrade         = "too old for renewed tokens, new rights and inbox options; upgrade bucket-relay there"
	NoteUpgradeOutboxes = "too old for the options of its outboxes, and sends without them; upgrade bucket-relay there"
	NoteBaseDir         = "cannot open directories for new clusters; add 'managed: { base_dir: /srv/relay }' to the configuration there, give the node's user out/ and in/ in that directory, and reload"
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
		return "upgrade", NoteUpgrade
	case s.Rights != nil && s.Rights.State == RightsUpgrade:
		return RightsUpgrade, NoteUpgradeOutboxes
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
