package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// encodeFor encodes a message without sending it.
func encodeFor(t *testing.T, hook config.Webhook, events []Event) string {
	t.Helper()
	req := httptest.NewRequest(http.MethodPost, string(hook.URL), nil)
	body, err := encode(req, hook, Message{Node: "n1", Events: events})
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestURLSelectsTheFormat(t *testing.T) {
	for address, want := range map[string]config.WebhookFormat{
		"https://hooks.slack.com/services/T/B/X":                                     config.FormatJSON,
		"https://chat.example.com/hooks/KEY":                                         config.FormatJSON,
		"https://example.com/api/webhooks/7/KEY":                                     config.FormatJSON,
		"https://discord.com/api/webhooks/7/KEY/slack":                               config.FormatJSON,
		"https://ntfy.sh/topic?tpl=yes":                                              config.FormatJSON,
		"https://ptb.Discord.com/api/v10/webhooks/7/KEY?thread_id=1":                 config.FormatDiscord,
		"https://example.com/api/webhooks/123456789012345678/KEY":                    config.FormatDiscord,
		"https://a.logic.azure.com:443/workflows/1/triggers/manual/paths/invoke?a=b": config.FormatTeams,
		"https://:token@ntfy.sh/topic":                                               config.FormatNtfy,
	} {
		u, err := url.Parse(address)
		if err != nil {
			t.Fatal(err)
		}
		got := []config.WebhookFormat{formatOf(config.Webhook{}, u), formatOf(config.Webhook{Format: config.FormatJSON}, u), formatOf(config.Webhook{TextOnly: true}, u)}
		if !slices.Equal(got, []config.WebhookFormat{want, config.FormatJSON, config.FormatSlack}) {
			t.Errorf("%s: got %v, want %s unless a setting decides", address, got, want)
		}
	}
}

func TestFormatsFollowTheServices(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		events := []Event{{Status: StatusStuck, Kind: "inbox", Name: "*a*{{b}}", Reason: "why", Remedy: "fix"}}
		const text = `"Bucket-Relay on ` + "`n1`: 1 stuck\\n```\\nSTUCK inbox *a*{{b}}: why\\n  remedy: fix\\n```\""
		paragraph := `{"type":"RichTextBlock","inlines":[{"type":"TextRun","text":%s}]}`
		for format, want := range map[config.WebhookFormat]string{
			config.FormatSlack:      `application/json a=1 {"text":` + text + `}`,
			config.FormatMattermost: `application/json a=1 {"text":` + text + `}`,
			config.FormatDiscord:    `application/json a=1&wait=true {"content":` + text + `,"allowed_mentions":{"parse":[]}}`,
			config.FormatNtfy:       "text/plain; charset=utf-8 a=1 Bucket-Relay on 'n1': 1 stuck\nSTUCK inbox *a*{{b}}: why\n  remedy: fix",
			config.FormatTeams: `application/json a=1 {"type":"message","attachments":[{"contentType":"application/vnd.microsoft.card.adaptive","contentUrl":null,` +
				`"content":{"$schema":"http://adaptivecards.io/schemas/adaptive-card.json","type":"AdaptiveCard","version":"1.2","body":[` +
				fmt.Sprintf(paragraph+","+paragraph+","+paragraph, `"Bucket-Relay on 'n1': 1 stuck","weight":"bolder"`, `"STUCK inbox *a*{｛b}}: why"`, `"remedy: fix"`) + `]}}]}`,
		} {
			requests := make(chan string, 1)
			server := simnet.Serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body) // a truncated body fails the comparison
				requests <- r.Header.Get("Content-Type") + " " + r.URL.RawQuery + " " + string(body)
			}))
			hook := config.Webhook{URL: config.Secret(server.URL + "/hook?a=1"), Format: format}
			if f := post(t.Context(), newTransport(simnet.Machine(t), ""), hook, Message{Node: "n1", Events: events}, nil); f != nil {
				t.Fatal(f)
			}
			if got := <-requests; got != want {
				t.Errorf("%s: got\n%s\nwant\n%s", format, got, want)
			}
		}
	})
}

func TestWorkflowURLKeepsTheDefaultFields(t *testing.T) {
	body := encodeFor(t, config.Webhook{URL: "http://127.0.0.1/triggers/manual/paths/invoke"}, []Event{{Status: StatusStuck}})
	var got teamsMessage
	if err := json.Unmarshal([]byte(body), &got); err != nil || got.Message == nil || len(got.Events) != 1 || got.Text == "" || len(got.Attachments) != 1 {
		t.Errorf("%v: %s", err, body)
	}
}

func TestMessagesStayWithinTheLimitsOfTheServices(t *testing.T) {
	for length := 0; length < 700; length += 23 {
		var events []Event
		for i := range maxEvents {
			status := []Status{StatusStuck, StatusSilent, StatusRecovered}[i%3]
			events = append(events, Event{Status: status, Reason: strings.Repeat("x", length*min(1, 60/(i+1))), Remedy: "r"})
		}
		for _, hook := range []config.Webhook{{URL: "http://127.0.0.1/slack"}, {URL: "http://127.0.0.1/", Format: config.FormatDiscord}} {
			var m struct{ Text, Content string }
			body := encodeFor(t, hook, events)
			if err := json.Unmarshal([]byte(body), &m); err != nil || len(m.Text+m.Content) > 2000 || !strings.Contains(m.Text+m.Content, "STUCK") {
				t.Fatalf("%v: %d characters: %+v", err, len(m.Text+m.Content), m)
			}
		}
		for format, limit := range map[config.WebhookFormat]int{config.FormatNtfy: 4096, config.FormatTeams: 28_000} {
			if body := encodeFor(t, config.Webhook{URL: "http://127.0.0.1/", Format: format}, events); len(body) > limit {
				t.Fatalf("%s: %d bytes", format, len(body))
			}
		}
	}
}

func TestExcerptHidesEveryPartOfTheURL(t *testing.T) {
	u, err := url.Parse("https://me:p%40ssword@Tenant.example.com/a/K3Y/long%20secret?sig=x%2By%2Fz123&bare")
	if err != nil {
		t.Fatal(err)
	}
	for body, want := range map[string]string{
		"ok\n":   "ok",
		"/a/K3Y": "",
		`bad name at tenant.example.com\/a\/K3Y, xlong secretx, long%20secret`: `bad name at (hidden)\/(hidden)\/(hidden), x(hidden)x, (hidden)`,
		"got x+y/z123 x%2By%2Fz123 bare %2FK3Y p@ssword bWU6cEBzc3dvcmQ=":      "got" + strings.Repeat(" (hidden)", 6),
		strings.Repeat("ü", 600): strings.Repeat("ü", 500) + "…",
	} {
		if got := excerpt(strings.NewReader(body), u, nil); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDenialOfAProxyIsNamed(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			scheme, user string
			status       int
			want         string
		}{
			{"https", "", 407, "denied the connection: it requires a user name and password (HTTP 407)"},
			{"https", "u:SECRET@", 407, "denied the connection: it rejected the user name or password (HTTP 407)"},
			{"https", "", 403, "denied the connection: it does not allow the webhook's host (HTTP 403)"},
			{"https", "", 503, "cannot connect to the webhook's host (HTTP 503)"},
			{"http", "", 407, "denied the connection: it requires a user name and password (HTTP 407)"},
			{"http", "", 403, "or the webhook responded with 403 Forbidden"},
		} {
			proxy := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(c.status) }))
			address := proxy.Listener.Addr().String()
			hook := config.Webhook{URL: config.Secret(c.scheme + "://" + address + "/SECRET")}
			f := post(t.Context(), newTransport(simnet.Machine(t), "http://"+c.user+address), hook, Message{}, nil)
			if f == nil || !strings.HasPrefix(f.cause, "proxy "+address+" "+c.want) || strings.Contains(f.cause, "SECRET") || f.permanent != (c.status < 500) {
				t.Errorf("%+v: got %#v", c, f)
			}
		}
	})
}

func TestUnparsableProxyVariableIsNamed(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://u:SECRET%zz@127.0.0.1:1")
	transport := newTransport(nil, "").(*http.Transport)
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("the test opens no connection")
	}
	f := post(t.Context(), transport, config.Webhook{URL: "https://chat.invalid/SECRET"}, Message{}, nil)
	if f == nil || !f.permanent || !strings.HasPrefix(f.cause, "HTTPS_PROXY is not the URL") || strings.Contains(f.cause, "SECRET") {
		t.Errorf("got %#v", f)
	}
}
