package console

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// ManPage writes the help of all commands as one man page. The page has no date, so its content is
// reproducible.
func ManPage(w io.Writer, root *cobra.Command, version string) {
	name := root.Name()
	fmt.Fprintf(w, ".TH %s 1 \"\" %q\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n%s",
		strings.ToUpper(name), name+" "+version, name, roff(root.Short), manText(root))
	manCommands(w, root)
}

// manCommands writes a section for each subcommand, in the order of the help.
func manCommands(w io.Writer, parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() {
			fmt.Fprintf(w, ".SH %s\n%s", strings.ToUpper(roff(cmd.CommandPath())), manText(cmd))
			manCommands(w, cmd)
		}
	}
}

// manText returns a command's help as roff, preserving its line breaks.
func manText(cmd *cobra.Command) string {
	var help bytes.Buffer
	cmd.SetOut(&help)
	defer cmd.SetOut(nil)
	_ = cmd.Help() // fails only on a write error
	return ".nf\n" + roff(help.String()) + ".fi\n"
}

// roff escapes characters that are special in roff.
func roff(text string) string {
	return strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n.", "\n\\&.", "\n'", "\n\\&'").Replace(text)
}
