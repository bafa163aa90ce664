package main

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// versionFile holds the project's version. The packages and the image take theirs from the same file.
//
//go:embed VERSION
var versionFile string

func main() {
	configureCrashes()
	if len(os.Args) > 1 { // Cobra takes every start by Explorer for a double click, but a shortcut has arguments
		cobra.MousetrapHelpText = ""
	}
	if zone, err := sendwindow.LoadZone("Local"); err == nil { // otherwise times are printed in UTC
		time.Local = zone // package time knows neither POSIX rules nor the built-in zones
	}
	os.Exit(run(context.Background(), os.Args[1:], streams{os.Stdin, os.Stdout, os.Stderr}))
}

// build identifies this binary.
type build struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built from a changed work tree
	Go       string `json:"go"`
	Platform string `json:"platform"` // for example linux/amd64
}

// thisBuild returns the build information. The commit distinguishes builds of one version.
func thisBuild() build {
	b := build{Version: strings.TrimSpace(versionFile), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				b.Commit = s.Value
			case "vcs.modified":
				b.Modified = s.Value == "true"
			}
		}
	}
	return b
}

// String returns the output of 'bucket-relay version'.
func (b build) String() string {
	return fmt.Sprintf("bucket-relay %s (%s, %s)", b.Version, b.Go, b.Platform)
}

func newVersion() *cobra.Command {
	return cli.LocalCommand(&cobra.Command{Use: "version", Short: "Print the version"}, func(_ context.Context, c *cli.Call) error {
		return cli.Show(c, thisBuild(), nil, func(w io.Writer, b build) { fmt.Fprintln(w, b) })
	})
}

// newMan returns the hidden command that generates the man page for packaging.
func newMan() *cobra.Command {
	cmd := &cobra.Command{Use: "man", Short: "Print the man page", Hidden: true}
	cmd.Run = func(cmd *cobra.Command, _ []string) {
		console.ManPage(cmd.OutOrStdout(), cmd.Root(), thisBuild().Version)
	}
	return cmd
}
