package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/importer"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

func newImport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import X.js…",
		Short: "Turn configurations of the original into one of ours",
		Long: `Turn configurations of the original, which are JavaScript, into one of ours: those of
its uploaders, collectors and network server that run on one machine, and a static
network. It goes to standard output. Standard error says what was left out, and what
you have to write yourself.

This needs Node.js, which runs the files with all that they do when they are loaded.
It asks filter and nexthop in a way that shows what they decide for every name. What they
say of the names that wait in the spool, and of some others, becomes tests of the new
rules. It does not guess what it can't translate so: that becomes a value that 'check'
and 'start' refuse, with the reason, and the exit code is 1.

A static network is a file of its own, ` + importer.StaticFile + `. With --out it is written beside FILE.`,
		Example: `  bucket-relay import uploader.js collector.js --out relay.yaml
  bucket-relay check --config relay.yaml`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: cobra.FixedCompletions([]string{"js"}, cobra.ShellCompDirectiveFilterFileExt),
	}
	out := cmd.Flags().String("out", "", "write to this file, which must not be there yet")
	force := cmd.Flags().Bool("force", false, "replace what is there")
	cmd.RunE = func(cmd *cobra.Command, files []string) error {
		result, err := importer.Import(cmd.Context(), files)
		if err != nil {
			return err
		}
		if err := writeImport(cmd, result, *out, *force); err != nil {
			return err
		}
		for _, note := range result.Notes {
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		if result.Open > 0 {
			return fmt.Errorf("%s to write by hand; 'bucket-relay check' says where", console.Count(result.Open, "value is left", "values are left"))
		}
		return nil
	}
	return cmd
}

// writeImport writes the configuration and the static network, each if there is one.
func writeImport(cmd *cobra.Command, r importer.Result, out string, force bool) error {
	if len(r.Config) == 0 {
		r.Config, r.Static = r.Static, nil
	}
	if out == "" {
		if len(r.Static) > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s is not written without --out: import the static network by itself with --out %[1]s\n", importer.StaticFile)
		}
		_, err := cmd.OutOrStdout().Write(r.Config)
		return err
	}
	files := map[string][]byte{out: r.Config}
	if len(r.Static) > 0 {
		files[filepath.Join(filepath.Dir(out), importer.StaticFile)] = r.Static
	}
	for path := range files {
		if _, err := os.Lstat(path); !force && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s is there already; --force replaces it", path)
		}
	}
	for path, content := range files {
		err := datadir.SaveFile(path, func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
