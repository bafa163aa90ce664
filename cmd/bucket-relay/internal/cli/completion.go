package cli

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// CompleteFromNode completes arguments or flag values by querying a running node. The timeout is short
// because a shell is waiting.
func CompleteFromNode(query func(context.Context, *httpapi.Client) ([]string, error)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), time.Second)
		defer cancel()
		client, err := connect(ctx, cmd, io.Discard)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer client.Close()
		found, err := query(ctx, client)
		if err != nil {
			cobra.CompDebugln(err.Error(), false)
		}
		return found, cobra.ShellCompDirectiveNoFileComp
	}
}

// FirstArgOnly completes the first argument and nothing after it.
func FirstArgOnly(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return complete(cmd, args, prefix)
	}
}

// The completions for paths.
var (
	Directories = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	AnyFiles    = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
)

// OneOf completes from a fixed list.
func OneOf(choices ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp)
}

// CompleteFlag registers a flag's completion. It panics if the flag does not exist, which the tests
// would catch.
func CompleteFlag(cmd *cobra.Command, flag string, complete cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, complete); err != nil {
		panic(err)
	}
}

// NoCompletion disables completion, including file names, for the given flags.
func NoCompletion(cmd *cobra.Command, flags ...string) {
	for _, flag := range flags {
		CompleteFlag(cmd, flag, cobra.NoFileCompletions)
	}
}
