package httplink

import (
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Not every collector accepts every legal name. An inbox may lack `tree` or `subdirectories`, and the Node.js collector
// responds "success" and loses the file. A link therefore asks the collector what it supports before it sends a name
// that is at risk.

// maxLegacyNameBytes is the longest name that the Node.js collector can store. It does not decode
// percent-escapes, and it appends ".tmp" while it writes.
const maxLegacyNameBytes = spool.MaxNameBytes - len(".tmp")

// needsSupport reports whether a collector that has announced nothing might not store the name.
func needsSupport(o link.Offer, mayBeLegacy bool) bool {
	return checkName(link.Capabilities{Legacy: mayBeLegacy}, o) != nil
}

// checkName returns a *link.Error if a collector with these capabilities cannot store the name.
func checkName(caps link.Capabilities, o link.Offer) error {
	switch name := o.Name; {
	case caps.Accepts < spool.AcceptsTree && needsTree(o):
		return &link.Error{Outcome: link.Refused, Code: link.CodeNoTree, Detail: "the inbox does not accept hidden files, executable files or directories"}
	case caps.Accepts < spool.AcceptsSubdirectories && strings.Contains(name, "/"):
		return &link.Error{Outcome: link.Refused, Code: link.CodeNoSubdirectories, Detail: "the inbox does not accept files in subdirectories"}
	case caps.Legacy && (isExtended(name) || len(transfer.LegacyName(name)) > maxLegacyNameBytes):
		return &link.Error{Outcome: link.Refused, Code: link.CodeLegacyName, Detail: "the Node.js collector cannot store a file under this name"}
	}
	return nil
}

// isExtended reports whether a name is legal, but not for the Node.js collector.
func isExtended(name string) bool { return !spool.IsBasicName(name) && spool.CheckPath(name) == nil }

// needsTree reports whether an offer is legal, but only in an inbox with `tree`.
func needsTree(o link.Offer) bool {
	return o.Executable || (spool.AcceptanceFor(o.Name) == spool.AcceptsTree && spool.CheckTreePath(o.Name) == nil)
}
