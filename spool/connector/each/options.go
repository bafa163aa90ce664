package each

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"

	"github.com/bucket-relay/bucket-relay/spool"
)

// SubdirectoriesRemedy is the remedy for a runner that skips the files in subdirectories.
const SubdirectoriesRemedy = "to process the files in subdirectories, start `each` with --subdirectories"

// errOptionsChanged makes the runner open its inbox again.
var errOptionsChanged = errors.New("the options of the inbox have changed")

// inboxOptions has the options that the runner follows. The node states them with flag files in the inbox.
type inboxOptions struct {
	isNumbered           bool
	hasSubdirectories    bool
	hasSenderDirectories bool
}

func readInboxOptions(inbox string) inboxOptions {
	return inboxOptions{
		isNumbered:           hasFlagFile(inbox, spool.NumberedFlag),
		hasSubdirectories:    hasFlagFile(inbox, spool.SubdirectoriesFlag),
		hasSenderDirectories: hasFlagFile(inbox, spool.BySenderFlag),
	}
}

func hasFlagFile(inbox, name string) bool {
	_, err := os.Lstat(filepath.Join(inbox, relayDir, name))
	return err == nil
}

// followInbox returns the configuration with the settings that the present options of the inbox imply.
func (c Config) followInbox() Config {
	c.options = readInboxOptions(c.Inbox)
	if c.options.isNumbered && !c.IgnoresOrder && runtime.GOOS != "windows" {
		c.Ordered = true
		c.Subdirectories = false // a numbered inbox has none
	}
	entersSubdirectories := c.options.hasSubdirectories && !c.SkipsSubdirectories && !c.isOutInInbox()
	if !c.Ordered && (entersSubdirectories || c.options.hasSenderDirectories) {
		c.Subdirectories = true
	}
	return c
}

// haveOptionsChanged reports whether followInbox is outdated. The runner may have started before the node.
func (c Config) haveOptionsChanged() bool {
	return c.Cache == nil && readInboxOptions(c.Inbox) != c.options
}

func (c Config) isOutInInbox() bool {
	inbox, inboxErr := filepath.Abs(c.Inbox)
	out, outErr := filepath.Abs(c.Out)
	below, err := filepath.Rel(inbox, out)
	return c.Out != "" && errors.Join(inboxErr, outErr, err) == nil && filepath.IsLocal(below)
}

// orderWarning returns a surprising effect of the order of files, or "".
func (c Config) orderWarning() string {
	hasOneKey := c.Ordered && c.Key == "" && !c.BySender
	switch {
	case hasOneKey && c.Parallel > 1:
		return "the files of a numbered inbox run one at a time, whatever --parallel says; " +
			"to run several, give --key, --by-sender or --ordered=false"
	case c.options.isNumbered && !c.Ordered && !c.IgnoresOrder:
		return "the inbox is numbered, but on Windows a later file can overtake a file that has failed"
	}
	return ""
}

// skipsDeliveries reports whether senders may deliver files into subdirectories that the runner does not enter.
func (c Config) skipsDeliveries() bool {
	return c.options.hasSubdirectories && !c.Subdirectories && !c.Ordered
}
