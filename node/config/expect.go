package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/spool"
)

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
