package config

import (
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Place describes the node to the code that renders remedies.
func (c Config) Place() message.Place {
	hasKey := c.Security.KeyFile != "" || c.Security.TokenFile != ""
	p := message.Place{Node: c.Name, Member: c.Kind() != KindClient, Service: hasKey && c.DataDir == service.Paths().DataDir}
	if c.File != "" {
		p.ConfigFile = absolute("", c.File)
	}
	p.IsDefaultConfig = p.Service && SamePath(p.ConfigFile, service.Paths().ConfigFile)
	return p
}
