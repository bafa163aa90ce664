package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// configFlag adds --config to cmd. The help mentions $BUCKET_RELAY_CONFIG, but this function does
// not read that variable. config.Load reads it, like the variables of the other flags.
func configFlag(cmd *cobra.Command) *string {
	path := cmd.Flags().String("config", "", "configuration file ($BUCKET_RELAY_CONFIG)")
	if err := cmd.MarkFlagFilename("config", "yaml", "yml"); err != nil {
		panic(err) // only if the flag does not exist
	}
	return path
}

// loadConfigFile is config.Load for a command that requires a configuration file.
func loadConfigFile(path string) (config.Config, error) {
	c, err := config.Load(path, os.Getenv, config.Overrides{})
	if err == nil && c.File == "" {
		return c, badUsage(errors.New("--config FILE is required"))
	}
	return c, err
}
