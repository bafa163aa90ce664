package nodecmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/importer"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// NewImport returns the command import.
func NewImport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE.js…",
		Short: "Convert configurations of bucket-relay for Node.js",
		Long: `Convert the configuration files of bucket-relay for Node.js to one YAML
configuration. Give the files of all programs that run on one machine. The
command needs Node.js, and executes the files with any side effects. A static
network becomes the file ` + importer.StaticFile + `, next to the --out file.

Standard error lists the settings that need your attention. A value that cannot
be converted exactly becomes a placeholder, which you must replace. The exit code
is then 1.`,
		Example: `  bucket-relay import uploader.js collector.js --out relay.yaml
  bucket-relay check --config relay.yaml`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: cobra.FixedCompletions([]string{"js"}, cobra.ShellCompDirectiveFilterFileExt),
	}
	out := cmd.Flags().String("out", "", "write the configuration to this file, which must not exist")
	force := cmd.Flags().Bool("force", false, "overwrite existing files")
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
		if result.Placeholders > 0 {
			return fmt.Errorf("%s to be written by hand; %s shows where",
				console.Count(result.Placeholders, "value has", "values have"), cli.Suggest("check", "--config", cmp.Or(*out, "FILE")))
		}
		return nil
	}
	return cmd
}

// writeImport writes the configuration and the static network, each if there is one.
func writeImport(cmd *cobra.Command, r importer.Result, out string, force bool) error {
	if len(r.Config) == 0 {
		r.Config = r.Static
		r.Static = nil
	}
	if out == "" {
		if len(r.Static) > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s was not written because --out is missing; import the static network separately with --out %[1]s\n", importer.StaticFile)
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
			return fmt.Errorf("%s already exists; use --force to overwrite it", path)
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
