// Package cli has the parts that all commands share: the [Call], common flags, shell completion, questions on the
// terminal, the protection of printed secrets, errors and exit codes.
//
// A command that queries a node consists of one value and one function:
//
//	func NewClusters() *cobra.Command {
//		return cli.NodeCommand(&cobra.Command{
//			Use: "clusters", Short: "List the clusters", Long: …, Example: …,
//		}, func(ctx context.Context, c *cli.Call) error {
//			table, err := c.Node.Clusters(ctx, 0, 0)
//			return cli.Show(c, table, err, printTable)
//		})
//	}
//
// Add the command's own flags first: force := cmd.Flags().Bool("force", false, …). A command without
// Args takes no arguments. Register the command in commandGroups or in its parent command.
//
// Subpackage credentials finds a command's token, lookup resolves names, and assess draws conclusions from
// responses. Subpackages console and view format the output.
package cli
