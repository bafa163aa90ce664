package node

import "github.com/bucket-relay/bucket-relay/node/config"

// Aliases for the configuration types that callers of this package need. See package config.
type (
	Config    = config.Config
	Overrides = config.Overrides
	Problems  = config.Problems
	Problem   = config.Problem
)

// Load builds a node's configuration. See [config.Load].
func Load(path string, env func(string) string, flags Overrides) (Config, error) {
	return config.Load(path, env, flags)
}
