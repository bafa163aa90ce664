package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
)

// version is stamped by the linker: -ldflags "-X main.version=v1.2.3". Empty in
// a build without the stamp, which is then told apart by its commit.
var version string

func main() {
	configureCrashes()
	os.Exit(run(context.Background(), os.Args[1:], streams{os.Stdin, os.Stdout, os.Stderr}))
}

// build says which program this is.
type build struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built from a changed work tree
	Go       string `json:"go"`
	Platform string `json:"platform"` // as linux/amd64
}

// thisBuild returns the version that the linker stamped, else the module's
// version, else "dev", with what the Go toolchain recorded beside it.
func thisBuild() build {
	b := build{Version: version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				b.Commit = s.Value
			case "vcs.modified":
				b.Modified = s.Value == "true"
			}
		}
	}
	if b.Version == "" && ok && info.Main.Version != "(devel)" {
		b.Version = info.Main.Version
	}
	if b.Version == "" {
		b.Version = "dev"
	}
	return b
}

// String is what 'bucket-relay version' prints.
func (b build) String() string {
	return fmt.Sprintf("bucket-relay %s (%s, %s)", b.Version, b.Go, b.Platform)
}

func newVersion() *cobra.Command {
	return localCommand(&cobra.Command{Use: "version", Short: "Say which version this is"}, func(_ context.Context, c *call) error {
		return show(c, thisBuild(), nil, func(w io.Writer, b build) { fmt.Fprintln(w, b) })
	})
}

// newMan is for the packages.
func newMan() *cobra.Command {
	cmd := &cobra.Command{Use: "man", Short: "Print a page for man that has all commands", Hidden: true}
	cmd.Run = func(cmd *cobra.Command, _ []string) {
		console.ManPage(cmd.OutOrStdout(), cmd.Root(), thisBuild().Version)
	}
	return cmd
}
