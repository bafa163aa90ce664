package notify

import (
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// discordChars is Discord's limit for the text of a message.
const discordChars = 2000

var (
	discordHost = regexp.MustCompile(`(?i)(^|\.)discord(app)?\.com$`)
	// discordPath matches the path of a Discord webhook. The first group is the webhook's ID.
	discordPath = regexp.MustCompile(`^/api(?:/v\d+)?/webhooks/(\d+)/[^/]+/?$`)
)

// minDiscordIDDigits is the length of the shortest IDs of Discord. It identifies a webhook behind a
// reverse proxy.
const minDiscordIDDigits = 17

// formatOf returns the format of a webhook with the URL u. It is never config.FormatAuto.
func formatOf(hook config.Webhook, u *url.URL) config.WebhookFormat {
	discord := discordPath.FindStringSubmatch(u.Path)
	switch query := u.Query(); {
	case hook.TextOnly:
		return config.FormatSlack
	case hook.Format != config.FormatAuto:
		return hook.Format
	case discord != nil && (discordHost.MatchString(u.Hostname()) || len(discord[1]) >= minDiscordIDDigits):
		return config.FormatDiscord
	case strings.HasSuffix(u.Path, "/triggers/manual/paths/invoke"):
		return config.FormatTeams
	case strings.HasPrefix(strings.ToLower(u.Hostname()), "ntfy.") && !query.Has("template") && !query.Has("tpl"): // a template reads JSON
		return config.FormatNtfy
	}
	return config.FormatJSON
}

// encode returns the body of a request in the webhook's format, and adapts the request's header and
// query to that format. It sets the text of m.
func encode(req *http.Request, hook config.Webhook, m Message) ([]byte, error) {
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "bucket-relay")
	format := formatOf(hook, req.URL)
	limit := maxTextBytes
	// Discord's URL for Slack's format
	if format == config.FormatDiscord || strings.HasSuffix(strings.TrimSuffix(req.URL.Path, "/"), "/slack") {
		limit = discordChars - len(heading(m.Node)) - maxFrameBytes
	}
	s := newSummary(m.Node, m.Events, limit)
	m.Text = s.markdown()
	switch format {
	case config.FormatSlack, config.FormatMattermost:
		return json.Marshal(Message{Text: m.Text})
	case config.FormatDiscord:
		return encodeDiscord(req, m.Text)
	case config.FormatTeams:
		card := newTeamsMessage(s.lines())
		if hook.Format != config.FormatTeams { // the URL may belong to a custom workflow that reads the events
			card.Message = &m
		}
		return json.Marshal(card)
	case config.FormatNtfy: // https://docs.ntfy.sh/publish/; a body above 4,096 bytes would become an attachment
		req.Header.Set("Content-Type", "text/plain; charset=utf-8")
		return []byte(strings.Join(s.lines(), "\n")), nil
	}
	return json.Marshal(m)
}

// encodeDiscord follows "Execute Webhook" in Discord's API reference.
func encodeDiscord(req *http.Request, text string) ([]byte, error) {
	req.Header.Set("User-Agent", "DiscordBot (https://github.com/bucket-relay/bucket-relay, 1)")
	if query := req.URL.Query(); !query.Has("wait") { // otherwise Discord reports no error for a message that it does not save
		req.URL.RawQuery = strings.TrimPrefix(req.URL.RawQuery+"&wait=true", "&")
	}
	type mentions struct {
		Parse []string `json:"parse"`
	}
	return json.Marshal(struct {
		Content  string   `json:"content"`
		Mentions mentions `json:"allowed_mentions"`
	}{text, mentions{Parse: []string{}}})
}

// teamsMessage is the input of the workflow trigger "When a Teams webhook request is received".
type teamsMessage struct {
	*Message                      // may be nil
	Type        string            `json:"type"`
	Attachments []teamsAttachment `json:"attachments"`
}

type teamsAttachment struct {
	ContentType string       `json:"contentType"`
	ContentURL  *string      `json:"contentUrl"` // always null
	Content     adaptiveCard `json:"content"`
}

type adaptiveCard struct {
	Schema  string          `json:"$schema"`
	Type    string          `json:"type"`
	Version string          `json:"version"`
	Body    []richTextBlock `json:"body"`
}

// richTextBlock is a paragraph. Unlike a TextBlock, it does not interpret Markdown.
type richTextBlock struct {
	Type    string    `json:"type"`
	Inlines []textRun `json:"inlines"`
}

type textRun struct {
	Type   string `json:"type"`
	Text   string `json:"text"`
	Weight string `json:"weight,omitempty"`
}

// newTeamsMessage returns an Adaptive Card with a paragraph for each line. The first line is bold.
func newTeamsMessage(lines []string) teamsMessage {
	card := adaptiveCard{Schema: "http://adaptivecards.io/schemas/adaptive-card.json", Type: "AdaptiveCard", Version: "1.2"}
	for _, line := range lines {
		line = strings.ReplaceAll(strings.TrimSpace(line), "{{", "{｛") // a card evaluates {{DATE(…)}}
		card.Body = append(card.Body, richTextBlock{Type: "RichTextBlock", Inlines: []textRun{{Type: "TextRun", Text: line}}})
	}
	card.Body[0].Inlines[0].Weight = "bolder"
	return teamsMessage{Type: "message", Attachments: []teamsAttachment{{ContentType: "application/vnd.microsoft.card.adaptive", Content: card}}}
}
