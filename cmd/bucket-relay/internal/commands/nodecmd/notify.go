package nodecmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
)

// NewNotify returns the command notify.
func NewNotify() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "notify",
		Short: "Test the webhooks for notifications",
		Long: `A node posts a message to each of its webhooks when something becomes stuck, and
again when it recovers. To add a webhook, run:

  sudo bucket-relay add --notify https://chat.example.com/hooks/KEY`,
	}, newNotifyTest())
}

// webhookResult is the outcome of a test message.
type webhookResult struct {
	Webhook  string `json:"webhook"`
	Error    string `json:"error,omitempty"`
	Response string `json:"response,omitempty"` // the start of the body, without the parts of the URL
}

func newNotifyTest() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "test",
		Short: "Send a test message to each webhook",
		Long: `Send a test message to each webhook in the configuration. The exit code is 1 if a
webhook does not accept it. Read the responses, because some services reject a
message with status 200.`,
		Example: `  sudo bucket-relay notify test`,
	}
	path := cli.ConfigPathFlag(cmd, "configuration file", false)
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		cfg, err := cli.LoadConfigFile(path())
		if err != nil {
			return err
		}
		if len(cfg.Notify) == 0 {
			return fmt.Errorf("%s has no webhooks; see 'bucket-relay notify --help'", cfg.File)
		}
		results := make([]webhookResult, len(cfg.Notify))
		ok := true
		for i, hook := range cfg.Notify {
			results[i].Webhook = config.WebhookName(i)
			results[i].Response, err = notify.Try(ctx, hook, cfg.Name, string(cfg.Network.Proxy))
			if err != nil {
				results[i].Error = err.Error()
				ok = false
			}
		}
		return cli.FailUnless(ok, cli.Show(c, results, ctx.Err(), printWebhookResults))
	})
}

func printWebhookResults(w io.Writer, results []webhookResult) {
	for _, r := range results {
		if r.Error == "" {
			fmt.Fprintf(w, "%s accepted the message\n", r.Webhook)
		} else {
			fmt.Fprintf(w, "%s failed: %s\n", r.Webhook, r.Error)
		}
		if r.Response != "" {
			fmt.Fprintf(w, "  response: %s\n", console.Printable(r.Response))
		}
	}
}
