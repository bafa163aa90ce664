package config

import (
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Webhook configures one receiver of notifications. A reload may change it.
type Webhook struct {
	// URL is an http or https URL, from the configuration or from URLFile.
	URL Secret `setting:"url"`
	// URLFile is the absolute path of a file that contains the URL, or empty.
	URLFile string `setting:"url_file"`
	// Format is the format of the messages.
	Format WebhookFormat `setting:"format"`
	// TextOnly omits all fields but the text from a message.
	TextOnly bool `setting:"text_only"`
	// SilentAfter is how long a silent site must have been without contact to be reported. With 0,
	// it is reported as soon as it is silent. The default is Config.SilentAfter.
	SilentAfter time.Duration `setting:"silent_after"`
}

// Host returns the host name in the URL, for an operator who can read the configuration. It must not be logged.
func (w Webhook) Host() string {
	u, err := url.Parse(string(w.URL))
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// WebhookFormat selects the body that a webhook receives.
type WebhookFormat string

// The formats of a webhook.
const (
	FormatAuto       WebhookFormat = ""           // chosen by the URL; FormatJSON for an unknown service
	FormatJSON       WebhookFormat = "json"       // a text and the events
	FormatSlack      WebhookFormat = "slack"      // only the text
	FormatMattermost WebhookFormat = "mattermost" // the same as FormatSlack
	FormatDiscord    WebhookFormat = "discord"
	FormatTeams      WebhookFormat = "teams" // an Adaptive Card for a workflow
	FormatNtfy       WebhookFormat = "ntfy"
)

// maxWebhooks limits the webhooks of a node. Each polls the node's status.
const maxWebhooks = 20

// WebhookName returns the name of the webhook at a position, for messages. The URL must never appear
// in a message.
func WebhookName(position int) string { return fmt.Sprintf("notify[%d]", position) }

// quotedURL matches a result of quote that may be a URL or a part of one.
var quotedURL = regexp.MustCompile(`"(?:[^"\\]|\\.)*[/.@](?:[^"\\]|\\.)*"`)

func (f fileReader) notify(n ast.Node, path string) {
	first := len(f.problems)
	f.list(n, path, func(n ast.Node, path string) {
		var w Webhook
		isMapping := f.mapping(n, path,
			field{"url", f.text((*string)(&w.URL))},
			field{"url_file", f.path(&w.URLFile)},
			field{"format", f.text((*string)(&w.Format))},
			field{"text_only", f.boolean(&w.TextOnly)},
			field{"silent_after", f.duration(&w.SilentAfter)},
		)
		if isMapping {
			f.c.Notify = append(f.c.Notify, w)
		}
	})
	// The general messages quote a misplaced value.
	for i := first; i < len(f.problems); i++ {
		p := &f.problems[i]
		if hidden := quotedURL.ReplaceAllString(p.Message, "(hidden)"); hidden != p.Message {
			p.Message = hidden
			p.Remedy = "write each webhook as in notify: [ { url: 'https://chat.example.com/hooks/KEY' } ]"
		}
	}
}

// AllowedSilence returns how long a site may be without contact before the check and the alerts report the site or
// its files. Without the node's silent_after, it is the shortest duration that a webhook sets, so that either setting
// is enough.
func (c Config) AllowedSilence() (allowed time.Duration) {
	if c.SilentAfter > 0 || c.source.positions.given("silent_after") {
		return c.SilentAfter
	}
	for _, w := range c.Notify {
		if w.SilentAfter > 0 && (allowed == 0 || w.SilentAfter < allowed) {
			allowed = w.SilentAfter
		}
	}
	return allowed
}

// checkSilentAfter validates the node's silent_after.
func (c Config) checkSilentAfter(k checker) {
	switch {
	case c.SilentAfter < 0:
		k.problem("silent_after", "use 0 or a duration such as 12h", "silent_after is negative")
	case c.SilentAfter > 0 && c.Kind() != KindMember:
		k.problem("silent_after", "remove it here, and set it on the members", "silent_after applies only to members")
	}
}

// loadWebhooks reads the URLs that are in files, and validates the webhooks.
func (c *Config) loadWebhooks() (ps Problems) {
	if len(c.Notify) > maxWebhooks {
		ps.add(c.At("notify"), fmt.Sprintf("use at most %d", maxWebhooks), "notify has %d webhooks", len(c.Notify))
		return ps
	}
	seen := map[Secret]string{}
	for i := range c.Notify {
		w := &c.Notify[i]
		name := WebhookName(i)
		k := c.checker(&ps, name)
		if w.SilentAfter < 0 {
			k.problem("silent_after", "use 0 or a duration such as 12h", "silent_after is negative")
		}
		if !k.given("silent_after") {
			w.SilentAfter = c.SilentAfter
		}
		checkWebhookFormat(*w, k)
		key, ok := c.loadWebhookURL(w, k)
		if !ok {
			continue
		}
		if flaw := urlFlaw(string(w.URL)); flaw != "" {
			k.problem(key, "use the whole URL that the receiving service shows, such as https://chat.example.com/hooks/KEY", "the URL of %s %s", name, flaw)
		} else if other, repeated := seen[w.URL]; repeated {
			k.problem(key, "remove one of them", "%s has the same URL as %s", name, other)
		}
		seen[w.URL] = name
	}
	return ps
}

// checkWebhookFormat does not quote the value, which may be a misplaced URL.
func checkWebhookFormat(w Webhook, k checker) {
	switch w.Format {
	case FormatAuto, FormatJSON, FormatSlack, FormatMattermost:
	case FormatDiscord, FormatTeams, FormatNtfy:
		if w.TextOnly {
			k.contradiction("text_only", "format", "remove text_only", "text_only cannot be combined with the format %s", w.Format)
		}
	default:
		k.problem("format", "use json, slack, mattermost, discord, teams or ntfy, or remove format", "the format of %s is unknown", k.path)
	}
}

// loadWebhookURL reads url_file, if it is set. It returns the setting that provides the URL, and
// whether there is a URL.
func (c *Config) loadWebhookURL(w *Webhook, k checker) (key string, ok bool) {
	switch {
	case k.given("url") && k.given("url_file"):
		k.problem("url_file", "remove one of the two", "url_file cannot be combined with url")
		return "", false
	case !k.given("url_file"):
		k.missing("url", "set url to the webhook's URL, or url_file to a file that contains it")
		return "url", w.URL != ""
	case strings.Contains(w.URLFile, "http:") || strings.Contains(w.URLFile, "https:"):
		k.problem("url_file", "use url instead", "url_file is a URL, not the path of a file")
		return "", false
	case w.URLFile == "":
		return "", false // already reported
	}
	text, ps := c.readSecret(k.path+".url_file", w.URLFile, "save the webhook's URL in this file")
	*k.ps = append(*k.ps, ps...)
	w.URL = Secret(strings.TrimSpace(string(text)))
	return "url_file", len(ps) == 0
}

// webhookWarnings warns if every user of the machine can read a webhook's URL in the configuration.
func (c Config) webhookWarnings(ps *Problems) {
	i := slices.IndexFunc(c.Notify, func(w Webhook) bool { return w.URLFile == "" })
	if i < 0 {
		return
	}
	if info, err := os.Stat(c.File); err == nil && info.Mode().Perm()&0o004 != 0 && !hasPrivateMode(c.File, info) {
		c.checker(ps, WebhookName(i)).problem("url", "give the file mode 0640 and the node's group, or move the URL to a url_file",
			"all users of this machine can read the URL of %s in this file", WebhookName(i))
	}
}

// urlFlaw says what is wrong with a webhook's URL, without quoting it. It returns "" for a valid URL.
func urlFlaw(text string) string {
	u, err := url.Parse(text)
	switch {
	case !strings.HasPrefix(strings.ToLower(text), "http://") && !strings.HasPrefix(strings.ToLower(text), "https://"):
		return "does not start with https:// or http://"
	case strings.ContainsAny(text, " \t\r\n"):
		return "contains white space"
	case err != nil:
		return "has an invalid host, port or percent escape"
	case u.Hostname() == "":
		return "has no host"
	case !isHost(u.Hostname()):
		return "has an invalid host"
	case !isPort(u.Port()):
		return "has a port outside 1 to 65535"
	}
	return ""
}

// Expectation describes files that must arrive regularly. Exactly one of Window and Every is set. A reload
// may change it.
type Expectation struct {
	// Name identifies the expectation in problems and metrics. The default is Cluster.
	Name    string `setting:"name"`
	Cluster string `setting:"cluster"`
	// Match is a spool.Pattern for the file's name. If it is empty, every file matches.
	Match string `setting:"match"`
	// From has names or shell patterns. Each site that matches one must deliver a file, and so must a member
	// that is named without wildcards. If From is empty, a file from any sender is enough.
	From []string `setting:"from"`
	// Window has the texts for sendwindow.Parse. A file must arrive in each period.
	Window []string `setting:"window"`
	// Every is the longest time without a file.
	Every time.Duration `setting:"every"`
}

const (
	// maxExpectations limits the expectations of a node, because each one keeps a state for every sender.
	maxExpectations = 100
	// maxEvery allows a monthly file.
	maxEvery = 62 * 24 * time.Hour
)

func (f fileReader) expect(n ast.Node, path string) {
	f.list(n, path, func(n ast.Node, path string) {
		var e Expectation
		f.mapping(n, path,
			field{"name", f.text(&e.Name)},
			field{"cluster", f.text(&e.Cluster)},
			field{"match", f.text(&e.Match)},
			field{"from", f.texts(&e.From)},
			field{"window", f.sendWindow(&e.Window)},
			field{"every", f.duration(&e.Every)},
		)
		if e.Name == "" {
			e.Name = e.Cluster
		}
		f.c.Expect = append(f.c.Expect, e)
	})
}

func (c Config) checkExpect(ps *Problems) {
	switch {
	case len(c.Expect) == 0:
		return
	case c.Kind() != KindMember:
		ps.add(c.At("expect"), "move expect to the members of the network", "expect works only on a member, not with network.servers or network.static")
		return
	case len(c.Expect) > maxExpectations:
		ps.add(c.At("expect"), fmt.Sprintf("use at most %d; one entry can cover many sites, as in from: 'shop-*'", maxExpectations), "expect has %d entries", len(c.Expect))
		return
	}
	seen := map[string]bool{}
	for i, e := range c.Expect {
		k := c.checker(ps, fmt.Sprintf("expect[%d]", i))
		if e.Name != "" && seen[e.Name] {
			k.problem("name", "give each entry its own name; the default is the cluster", "expect has a second entry with the name %s", quote(e.Name))
		}
		seen[e.Name] = true
		e.checkFiles(k)
		e.checkTimes(k)
	}
}

func (e Expectation) checkFiles(k checker) {
	k.missing("cluster", "set cluster to the cluster that receives the files")
	if e.Cluster != "" {
		k.identifier("cluster", e.Cluster)
	}
	if e.Name != e.Cluster {
		k.identifier("name", e.Name)
	}
	if _, err := spool.ParsePattern(e.Match); err != nil {
		k.problem("match", "use a shell pattern such as 'sales*.csv'", "match: %v", err)
	}
	if k.given("from") && len(e.From) == 0 {
		k.problem("from", "name the sites, as in 'shop-*', or remove from to accept any sender", "from names no sender")
	}
	for _, from := range e.From {
		if _, err := spool.ParsePattern(from); err != nil || strings.ContainsAny(from, " /") {
			k.problem("from", "use a site's name or a shell pattern such as 'shop-*'", "from: %s is not a name or a pattern", quote(from))
		}
	}
}

func (e Expectation) checkTimes(k checker) {
	const remedyWindow = "use optional weekdays, times and a time zone, such as 'Mon-Fri 22:00-06:00 Europe/Berlin'"
	switch {
	case k.given("window") && k.given("every"):
		k.problem("every", "remove one of the two", "every cannot be combined with window")
	case k.given("every"):
		if e.Every < time.Second || e.Every > maxEvery {
			k.problem("every", "use a duration from 1s to 62d, such as 15m", "every is out of range")
		}
	case !k.given("window"):
		k.problem("", "add a window such as '22:00-06:00 Europe/Berlin', or every: 15m", "window or every is missing")
		k.ps.rewordForOptions("window or every is missing; add one after a comma, as in every=15m or window=22:00-06:00")
	default:
		if windows, err := sendwindow.Parse(e.Window...); err != nil {
			k.problem("window", remedyWindow, "window %v", err)
		} else if _, _, _, closes := windows.Recent(cronEpoch); !closes {
			k.problem("window", remedyWindow, "window never closes, because it is empty or its times overlap around the clock")
		}
	}
}

// expectWarnings warns about settings with which an expectation reports a false result or none.
func (c Config) expectWarnings(ps *Problems) {
	for i, e := range c.Expect {
		k := c.checker(ps, fmt.Sprintf("expect[%d]", i))
		if strings.HasPrefix(e.Match, "^") || strings.HasSuffix(e.Match, "$") {
			k.problem("match", "use a shell pattern such as 'sales*.csv'", "match looks like a regular expression, but expect takes a shell pattern")
		} else if err := spool.CheckNoList(e.Match); err != nil {
			k.problem("match", "put alternatives in braces, as in '*.{csv,txt}'", "match: %v", err)
		}
		needed := e.Every
		if windows, err := sendwindow.Parse(e.Window...); err == nil {
			if windows.LacksZone() {
				k.problem("window", "end each entry with its time zone, and put an entry that contains a comma in quotes",
					"window has an entry without a time zone, which is in UTC unlike the others")
			}
			if _, last, nextClose, ok := windows.Recent(cronEpoch); ok {
				needed = nextClose.Sub(last.Opens)
			}
		}
		switch keep := c.Log.HistoryKeep; {
		case c.Log.HistoryBytes == 0:
			k.problem("", "remove history_size: 0", "expect %s needs the file history, which is off", e.Name)
		case keep != 0 && keep < needed:
			k.problem("", "raise history_keep", "expect %s needs the file history of %s, but history_keep is %s", e.Name, needed, keep)
		}
	}
}
