package config

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// checkOrdered rejects the settings of an uploader that contradict `ordered`.
func checkOrdered(k checker, u Uploader) {
	if !u.Ordered {
		return
	}
	for i, rule := range u.Nexthop.List() {
		if rule.Urgent {
			k.problem(fmt.Sprintf("nexthop[%d].priority", i), "remove priority, or send the urgent files from another outbox",
				"priority contradicts ordered: an urgent file would overtake earlier files")
		}
	}
	if u.MaxAge != 0 {
		k.contradiction("max_age", "ordered", fmt.Sprintf("remove max_age; %s gives up on a file that blocks its queue", message.Run("queue skip").Mention()),
			"max_age contradicts ordered: later files would be delivered without a file that has expired")
	}
	if u.Subdirectories {
		k.contradiction("subdirectories", "ordered", "remove subdirectories, and put the files into the outbox itself",
			"subdirectories contradicts ordered: the node cannot tell in which order the files of a new directory were completed")
	}
	if u.Ready == string(intake.DoneFile) {
		k.contradiction("ready", "ordered", "remove ready, and rename each file into the outbox; a .done file is then delivered after its data file",
			"ready: done-file contradicts ordered: a claim that is interrupted changes the time of the .done files, which is the only record of their order")
	}
}

// checkNumbered rejects the settings of a collector that contradict `numbered`.
func checkNumbered(k checker, col Collector) {
	if !col.Numbered {
		return
	}
	if col.Subdirectories {
		k.contradiction("subdirectories", "numbered", "remove one of the two settings",
			"subdirectories contradicts numbered: files in different directories cannot be sorted by name")
	}
	if col.BySender {
		each := message.Run("each").With("--ordered").With("--by-sender")
		k.contradiction("by_sender", "numbered", fmt.Sprintf("remove by_sender; %s tells the senders of a numbered inbox apart", each.Mention()),
			"by_sender contradicts numbered: files in different directories cannot be sorted by name")
	}
	if col.OnConflict == "reject" || col.OnConflict == "replace" {
		k.contradiction("on_conflict", "numbered", "remove on_conflict",
			"on_conflict: %s contradicts numbered: every file gets a new name, so no name is ever in use", col.OnConflict)
	}
}
