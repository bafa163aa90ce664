package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ConfigFlag adds --config to cmd. The help mentions $BUCKET_RELAY_CONFIG, but this function does
// not read that variable. config.Load reads it, like the variables of the other flags.
func ConfigFlag(cmd *cobra.Command) *string {
	path := cmd.Flags().String("config", "", "configuration file ($BUCKET_RELAY_CONFIG)")
	if err := cmd.MarkFlagFilename("config", "yaml", "yml"); err != nil {
		panic(err) // only if the flag does not exist
	}
	return path
}

// LoadConfigFile is config.Load for a command that requires a configuration file. The default is the file that the
// set-up commands write.
func LoadConfigFile(path string) (config.Config, error) {
	if path == "" && os.Getenv("BUCKET_RELAY_CONFIG") == "" {
		path = setup.DefaultConfig(false)
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return config.Config{}, Usage(fmt.Errorf("--config FILE is required, because %s does not exist", path))
		}
	}
	if err := setup.CheckServiceAccess(path); err != nil {
		return config.Config{}, err
	}
	return config.Load(path, os.Getenv, config.Overrides{})
}

// Finding is the JSON form of one error or warning.
type Finding struct {
	File    string `json:"file"`
	Line    int    `json:"line,omitempty"`
	Column  int    `json:"column,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// Findings converts the errors or warnings of a configuration. The result is never nil.
func Findings(ps config.Problems) []Finding {
	out := make([]Finding, len(ps))
	for i, p := range ps {
		out[i] = Finding{File: p.File, Line: p.Line, Column: p.Col, Message: p.Message, Remedy: p.Remedy}
	}
	return out
}

// ConfigPathFlag adds --config. The function that it returns yields the path.
func ConfigPathFlag(cmd *cobra.Command, usage string, creates bool) func() string {
	own := message.BySystem("~/.config/bucket-relay/relay.yaml without root", `%AppData%\bucket-relay\relay.yaml without elevation`)
	path := cmd.Flags().String("config", "", usage+" ($BUCKET_RELAY_CONFIG; default: "+setup.ServiceConfig+", or "+own+")")
	CompleteFlag(cmd, "config", AnyFiles)
	return func() string {
		if given := cmp.Or(*path, os.Getenv("BUCKET_RELAY_CONFIG")); given != "" || cmd.Flags().Changed("config") {
			return given
		}
		return setup.DefaultConfig(creates)
	}
}

// InspectNode reads the node of this machine, for a command that changes it. path is the value of [ConfigPathFlag].
func InspectNode(ctx context.Context, path string) (setup.Installed, error) {
	path, err := setup.AbsolutePath(path)
	if err != nil {
		return setup.Installed{}, Usage(err)
	}
	if err := setup.CheckServiceAccess(path); err != nil {
		return setup.Installed{}, err
	}
	unit := service.Local().Unit(ctx, path)
	if unit != nil && !service.IsAdmin() {
		return setup.Installed{}, fmt.Errorf("%s belongs to the systemd service; run the command with sudo", path)
	}
	return setup.Inspect(path, unit)
}
