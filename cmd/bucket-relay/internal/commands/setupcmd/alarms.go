package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
)

func alarmsHelp() string {
	return `--notify - reads a secret URL from standard input. --expect needs window or every.
` + listOptions("--notify", config.WebhookSchema()) + "\n" + listOptions("--expect", config.ExpectSchema())
}

// alarmFlags holds the values of --notify and --expect, which add and close share.
type alarmFlags struct{ notify, expect []string }

func (f alarmFlags) isEmpty() bool { return len(f.notify)+len(f.expect) == 0 }

// parse returns the alarms of the flags. It reads the URL - from standard input.
func (f alarmFlags) parse(ctx context.Context, c *cli.Call) (all setup.Alarms, _ error) {
	for _, text := range f.notify {
		a, err := parseWebhook(ctx, c, text)
		if err != nil {
			return all, cli.Usage(fmt.Errorf("--notify: %w", err))
		}
		all.Notify = append(all.Notify, a)
	}
	for _, text := range f.expect {
		a, err := setup.ParseAlarm(text, config.ExpectSchema())
		if err != nil {
			return all, cli.Usage(fmt.Errorf("--expect %q: %w", text, err))
		}
		all.Expect = append(all.Expect, a)
	}
	return all, nil
}

// parseWebhook parses one value of --notify.
func parseWebhook(ctx context.Context, c *cli.Call, text string) (setup.Alarm, error) {
	a, err := setup.ParseAlarm(text, config.WebhookSchema())
	if errors.Is(err, config.ErrUnknownOption) {
		return a, fmt.Errorf("%w\nWrite a comma in the URL as %%2C", err)
	}
	if err != nil {
		return a, err
	}
	if a.Subject == "-" {
		a.Subject, err = readURL(ctx, c)
	}
	return a, err
}

// readURL asks for a webhook's URL on a terminal, and otherwise reads it from standard input.
func readURL(ctx context.Context, c *cli.Call) (string, error) {
	const maxBytes = 64 << 10
	url, err := cli.Ask(ctx, c, "URL of the webhook: ")
	if errors.Is(err, cli.ErrNoAnswer) {
		url, err = launch.ReadAtMost(ctx, c.Stdin, maxBytes)
	}
	url = strings.TrimSpace(url)
	if err == nil && url == "" {
		return "", errors.New("standard input has no URL")
	}
	if a, parseErr := setup.ParseAlarm(url, config.WebhookSchema()); parseErr == nil && len(a.Options) > 0 {
		return "", errors.New("standard input takes only the URL; give the options as in --notify -,silent_after=18h")
	}
	return url, err
}

// close makes a change also remove the alarms of the flags. It accepts the values that have added them.
func (f alarmFlags) close(ctx context.Context, c *cli.Call, change *setup.Change) error {
	all, err := f.parse(ctx, c)
	if err != nil {
		return err
	}
	for _, a := range all.Notify {
		if err := change.CloseWebhook(a.Subject); err != nil {
			return explainRejected(err)
		}
	}
	for _, a := range all.Expect {
		if err := change.CloseExpectation(a.Name()); err != nil {
			return explainRejected(err)
		}
	}
	return nil
}

// testedWebhook is a webhook that has accepted a test message.
type testedWebhook struct {
	Webhook  string `json:"webhook"`
	Response string `json:"response,omitempty"` // the start of the body, without the parts of the URL
}

func (t testedWebhook) describeResponse() string {
	if t.Response == "" {
		return ""
	}
	return "; response: " + console.Printable(t.Response)
}

// testWebhooks sends a test message to each webhook that a change names.
func testWebhooks(ctx context.Context, change *setup.Change, hooks []setup.Alarm) (tested []testedWebhook, _ error) {
	for _, hook := range hooks {
		cfg := change.Next
		index := change.WebhookIndex(hook.Subject)
		response, err := notify.Try(ctx, cfg.Notify[index], cfg.Name, string(cfg.Network.Proxy))
		one := testedWebhook{config.WebhookName(index), response}
		if err != nil {
			return nil, fmt.Errorf("%s did not accept the test message: %w%s; nothing was changed", one.Webhook, err, one.describeResponse())
		}
		tested = append(tested, one)
	}
	return tested, nil
}

// stepsForMembers returns the command that makes the same change on the other members. verb is add or close.
func (f alarmFlags) stepsForMembers(ctx context.Context, node *httpapi.Client, change *setup.Change, verb string) []nextStep {
	if f.isEmpty() || node == nil || change.Config.Kind() != config.KindMember {
		return nil
	}
	var others []string
	all, _ := node.Members(ctx) // health reports a difference in any case
	for _, m := range all.Members {
		if m.Name != change.Config.Name && m.State != "left" {
			others = append(others, m.Name)
		}
	}
	if len(others) == 0 {
		return nil
	}
	words := []string{verb}
	for _, text := range f.notify {
		url, _, _ := strings.Cut(text, ",")
		words = append(words, "--notify", "URL"+text[len(url):])
	}
	for _, text := range f.expect {
		words = append(words, "--expect", text)
	}
	return []nextStep{{"Make the same change on " + strings.Join(others, ", ") + ", unless you already have", remoteCommand(change, words...)}}
}

// describeAlarms counts the alarms of an invitation.
func describeAlarms(all setup.Alarms) string {
	return console.Count(len(all.Notify), "webhook", "webhooks") + " and " + console.Count(len(all.Expect), "expectation", "expectations")
}

// noteUnknownClusters points out the expectations whose cluster may be misspelled. node is nil if it is stopped.
func noteUnknownClusters(ctx context.Context, w io.Writer, node *httpapi.Client, cfg config.Config, expected []setup.Alarm) {
	for _, a := range expected {
		cluster, place := a.Subject, "this node"
		hasInbox := slices.ContainsFunc(cfg.Collectors, func(col config.Collector) bool { return string(col.Cluster) == cluster })
		if !hasInbox && node != nil {
			if table, err := node.Clusters(ctx, 0, 0); err == nil {
				hasInbox = len(table.Clusters[cluster].Collectors) > 0
				place = "the network"
			}
		}
		if !hasInbox {
			fmt.Fprintf(w, "note: %s has no inbox for the cluster %s; if the name is wrong, run %s\n", place, cluster, cli.Suggest("close", "--expect", a.Name()))
		}
	}
}
