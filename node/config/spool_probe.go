package config

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// SpoolProbe holds the tests of the file system that a node runs when it opens one outbox or inbox.
type SpoolProbe struct {
	Role  string // as in [Directory]
	At    Position
	Dir   string   // names the entry; it is the copied directory if there is one
	Paths []string // the outbox or inbox, and then its archive if it has one
	// Run takes the open directories of Paths. It creates and removes hidden files in them.
	Run func(dirs []disk.Dir) error
}

// SpoolProbes returns the probes of all outboxes and inboxes, except the outboxes that are a part of data_dir.
func (c Config) SpoolProbes() (all []SpoolProbe) {
	for i, u := range c.Uploaders {
		if u.ListedSpool() == "" {
			continue
		}
		entry := fmt.Sprintf("uploaders[%d]", i)
		p := SpoolProbe{Role: roleOutbox, At: c.At(entry+".spool", entry), Dir: u.Dir(), Paths: []string{u.Spool}}
		p.Run = func(dirs []disk.Dir) error { return outbox.Probe(dirs[0], nil) }
		if u.ListedArchive() != "" {
			p.Paths = append(p.Paths, u.Archive)
			p.Run = func(dirs []disk.Dir) error { return outbox.Probe(dirs[0], dirs[1]) }
		}
		all = append(all, p)
	}
	for i, col := range c.Collectors {
		entry := fmt.Sprintf("collectors[%d]", i)
		p := SpoolProbe{Role: roleInbox, At: c.At(entry+".spool", entry), Dir: col.Spool, Paths: []string{col.Spool}}
		cfg := inbox.Config{
			Dir:                  col.Spool,
			FileMode:             col.FileMode,
			Group:                col.FileGroup,
			AcknowledgeProcessed: col.Acknowledge == AcknowledgeProcessed,
		}
		p.Run = func(dirs []disk.Dir) error { return inbox.Probe(dirs[0], cfg) }
		all = append(all, p)
	}
	return all
}
