package config

import "github.com/bucket-relay/bucket-relay/spool/message"

// serviceDataDir is the data directory of the installed service.
const serviceDataDir = "/var/lib/bucket-relay"

// Place describes the node to the code that renders remedies.
func (c Config) Place() message.Place {
	hasKey := c.Security.KeyFile != "" || c.Security.TokenFile != ""
	p := message.Place{Node: c.Name, Member: c.Kind() != KindClient, Service: hasKey && c.DataDir == serviceDataDir}
	if c.File != "" {
		p.ConfigFile = absolute("", c.File)
	}
	return p
}
