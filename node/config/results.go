package config

import (
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file has what the setting results implies, and what contradicts it.

// againstResults says why an option contradicts results.
var againstResults = map[string]string{
	OptionBySender:  "the runs of one job come from different workers",
	OptionProcessed: "a result that is replaced before it is read would count as processed",
	OptionWorker:    "a result that is replaced before it is read would count as processed",
	OptionTree:      "a worker must not create hidden or executable files",
	"numbered":      "results keep their names",
}

// withResults returns the collector with the setting that Results implies, unless its entry states that setting.
func (c Collector) withResults(isGiven func(setting string) bool) Collector {
	if c.Results && !isGiven("subdirectories") {
		c.Subdirectories = true
	}
	return c
}

// checkResults rejects the settings of a collector that contradict `results`.
func checkResults(k checker, col Collector) {
	reject := func(isSet bool, setting, text, option string) {
		if isSet {
			k.contradiction(setting, OptionResults, "remove one of the two settings", "%s contradicts results: %s", text, againstResults[option])
		}
	}
	if !col.Subdirectories {
		k.problem("subdirectories", "remove subdirectories", "subdirectories: false contradicts results, which includes them")
	}
	setting, text := col.retainSetting()
	reject(col.Acknowledge == AcknowledgeProcessed, setting, text, OptionProcessed)
	reject(col.BySender, "by_sender", "by_sender", OptionBySender)
	reject(col.Tree, OptionTree, OptionTree, OptionTree)
	reject(col.Numbered, "numbered", "numbered", "numbered")
}

// warnOfOwnResults warns of each inbox whose files a copied directory sends on. That is intended on a node that forwards
// files, and the configuration does not say whether a cluster is a pool.
func (c Config) warnOfOwnResults(k checker, u Uploader) {
	if u.Copy == "" || c.source.probes.isHung(u.Copy) {
		return
	}
	selection := u.Selection()
	selection.Match = nil // it may match some results
	for _, col := range c.Collectors {
		below, err := filepath.Rel(Resolve(u.Copy), Resolve(col.Spool))
		below = filepath.ToSlash(below)
		if err != nil || !filepath.IsLocal(below) || (below != "." && !selection.Reaches(below+"/a")) {
			continue
		}
		remedy := "use a directory outside it for the inbox, or select only the originals with the option match"
		switch {
		case len(u.Match) > 0:
			remedy = "check that " + quote(strings.Join(u.Match, " ")) + " matches no result"
		case below != ".":
			remedy = "use a directory outside it for the inbox, or add the option " + message.ShellWord("exclude=/"+below+"/") + " to --copy"
		}
		k.problem("copy", remedy, "the copied directory %s includes the inbox %s; if workers send their results there, each result becomes a new job",
			u.Copy, col.Spool)
	}
}
