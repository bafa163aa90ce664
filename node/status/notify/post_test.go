package notify

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func summarize(node string, events []Event) string {
	return newSummary(node, events, maxTextBytes).markdown()
}

func TestNamesStayPlainText(t *testing.T) {
	const name = "```\n<!channel> <@U1> <http://x|y> @channel @ALL &lt; *a* [b](c) \u202e\x1b a@b"
	text := summarize("n_1_", []Event{{Status: StatusStuck, Kind: "outbox", Name: name, Reason: "why", Remedy: "run `x` && y"}})
	want := "Bucket-Relay on `n_1_`: 1 stuck\n```\n" +
		`STUCK outbox '''\n‹!channel› ‹@U1› ‹http://x|y› ＠channel ＠ALL ＆lt; *a* [b](c) \u202e\x1b a@b: why` + "\n  remedy: run 'x' && y\n```"
	if text != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
	long := Event{Status: StatusStuck, Name: strings.Repeat("ü", 9999), Remedy: strings.Repeat("\n", 9999)}
	if text := summarize("n1", []Event{long, long, long}); len(text) > 4000 || !strings.Contains(text, "```\n1 more") {
		t.Errorf("got %s", text)
	}
}

func TestTextStatesTheStatusOnce(t *testing.T) {
	if text := describe(Event{Status: StatusSilent, Kind: "site", Name: "a", Reason: "silent: no contact", Since: time.Unix(0, 0).UTC()}); text != "SILENT site a: no contact since 1970-01-01T00:00:00Z\n" {
		t.Errorf("got %q", text)
	}
}

func TestFailuresNameTheCauseButNotTheURL(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Query().Get("do") {
			case "redirect":
				http.Redirect(w, r, "/SECRET?do=followed", http.StatusTemporaryRedirect)
			case "followed":
				t.Error("the redirect was followed")
			case "abort":
				panic(http.ErrAbortHandler)
			default:
				http.Error(w, "no hook "+r.URL.Path, http.StatusNotFound)
			}
		})
		server, secure := simnet.Serve(t, handler), simnet.NewServer(t, handler)
		secure.Config.ErrorLog = log.New(io.Discard, "", 0)
		secure.StartTLS()
		for address, want := range map[string]string{
			server.URL + "/SECRET":                                      "404 Not Found",
			server.URL + "/SECRET?do=redirect":                          "307 Temporary Redirect",
			server.URL + "/SECRET?do=abort":                             "closed without a response",
			secure.URL + "/SECRET":                                      "TLS certificate",
			strings.Replace(server.URL, "http", "https", 1) + "/SECRET": "does not use TLS",
			"http://127.0.0.1:1/SECRET":                                 "refused",
		} {
			_, err := tryFrom(t.Context(), simnet.Machine(t), config.Webhook{URL: config.Secret(address)}, "n1", "")
			got := fmt.Sprint(err)
			if !strings.Contains(got, want) || strings.Contains(got, "SECRET") || strings.Contains(got, "127.0.0.1") {
				t.Errorf("%s: got %q, want %q", address, got, want)
			}
		}
		unresolved := &url.Error{Op: "Post", URL: "SECRET", Err: &net.DNSError{Name: "SECRET", Err: "no such host"}}
		if got := connectionFailure(unresolved).Error(); got != "the host name cannot be resolved" {
			t.Errorf("got %q", got)
		}
	})
}

func TestTextOnlyThroughAProxy(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		requests := make(chan string, 1)
		server := simnet.Serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body) // a truncated body fails the comparison
			requests <- strings.Join([]string{r.Method, r.RequestURI, r.Header.Get("Content-Type"), string(body)}, " ")
		}))
		if _, err := tryFrom(t.Context(), simnet.Machine(t), config.Webhook{URL: config.Secret(server.URL + "/hook"), TextOnly: true}, "n1", server.URL); err != nil {
			t.Fatal(err)
		}
		// Only a request to a proxy has an absolute URL.
		want := "POST " + server.URL + "/hook application/json {\"text\":\"Bucket-Relay on `n1`: this is a test. Notifications reach this webhook.\"}"
		if got := <-requests; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
