package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// groupAnnotation has the title of a flag's group. On a command it has all titles, one on each line.
const groupAnnotation = "flag_group"

// GroupFlags lists flags under a title of their own in the help. The groups follow the other flags, in the order
// of the calls. It panics if a flag does not exist, which the tests would catch.
func GroupFlags(cmd *cobra.Command, title string, flags ...string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[groupAnnotation] += "\n" + title
	for _, flag := range flags {
		if err := cmd.Flags().SetAnnotation(flag, groupAnnotation, []string{title}); err != nil {
			panic(err)
		}
	}
}

// AddFlagGroup adds a set of flags to a command, as one group.
func AddFlagGroup(cmd *cobra.Command, title string, set *pflag.FlagSet) {
	var names []string
	set.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	cmd.Flags().AddFlagSet(set)
	GroupFlags(cmd, title, names...)
}

// FlagUsages returns the help for the flags of a command.
func FlagUsages(cmd *cobra.Command) string {
	var text strings.Builder
	for title := range strings.SplitSeq(cmd.Annotations[groupAnnotation], "\n") { // the first title is empty
		group := pflag.NewFlagSet(title, pflag.ContinueOnError)
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if strings.Join(f.Annotations[groupAnnotation], "") == title {
				group.AddFlag(f)
			}
		})
		if title != "" {
			text.WriteString("\n" + title + ":\n")
		}
		text.WriteString(group.FlagUsages())
	}
	return text.String()
}
