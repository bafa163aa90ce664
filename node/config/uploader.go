package config

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Uploader is one outbox and what becomes of the files in it.
type Uploader struct {
	// Name is how the outbox is called in status, rules and tests. The default is
	// the path of the outbox. No two uploaders share one.
	Name string
	// Spool is the outbox: an existing directory, absolute.
	Spool string
	// Subdirectories also takes files from directories in the outbox. Their names are paths.
	Subdirectories bool
	// CronTime is when the outbox is scanned in any case, for ParseCron. The
	// default is every ten seconds.
	CronTime string
	// Watch takes files as they appear. Without it, files leave only at CronTime, not
	// on a start or reload. The default is true.
	Watch bool
	// MaxConn is how many requests to one collector may be under way at a time,
	// 1–1000. The default is 30. How many are worth it is found out.
	MaxConn int
	// Filter leaves alone what does not match; nil takes every name. A reload may
	// replace it.
	Filter *regexp.Regexp
	// Ignore matches the paths of files and directories that the node neither sends nor
	// reports; nil matches none. See intake.Ignores.
	Ignore *regexp.Regexp
	// FinalNames matches names that look like those of unfinished uploads (see
	// spool.UnfinishedEnding) and are final. Other such files wait to be renamed when
	// they were written in place; nil, the default, has them all wait. A reload may
	// replace it.
	FinalNames *regexp.Regexp
	// Nexthop says where a file goes. A reload may replace it.
	Nexthop routing.Rules
	// Archive is where a file is kept once it is delivered: an existing
	// directory, absolute. Empty, the default, deletes it.
	Archive string
	// Keep is how long a file stays in the archive; 0, the default, for ever. At least minKeep otherwise, and
	// nothing else may be kept there.
	Keep time.Duration
	// Ready is how one knows that a file is complete: "auto" (default),
	// "done-file", "quiet" or "rename".
	Ready string
	// Settle is how long a closed file must be unchanged under "auto" and "quiet".
	// More than 0, at most 1h; the default is 1s. See also SettleUnseen.
	Settle time.Duration
	// Window is how many files are claimed at a time, 1–1,000,000. More costs
	// memory, less costs throughput. The default is 4096.
	Window int
	// MaxAge sets a file aside that could not be delivered for so long; 0, the
	// default, tries for ever. At least 1s otherwise.
	MaxAge time.Duration
	// Rate bounds what is sent, to all collectors together, in bytes per second; 0, the default,
	// does not. At least minRate otherwise.
	Rate int64
}

// minRate is the least that several collectors can share without taking their sender for one that hangs.
const minRate = 100_000

// SettleUnseen returns how long a file must be unchanged when the node cannot see its writers.
// An operator who changes Settle chooses this time too.
func (u Uploader) SettleUnseen() time.Duration {
	if u.Settle == defaultSettle {
		return intake.DefaultSettleUnseen
	}
	return max(u.Settle, minSettleUnseen)
}

const (
	defaultSettle = time.Second
	// minSettleUnseen keeps a short settle, chosen for closed files, from truncating the files of
	// writers that the node cannot see.
	minSettleUnseen = 10 * time.Second
)

// minKeep is the time between two looks at an archive.
const minKeep = time.Hour

func defaultUploader() Uploader {
	return Uploader{CronTime: "*/10 * * * * *", Watch: true, MaxConn: 30, Ready: "auto", Settle: defaultSettle, Window: 4096}
}

func (f fileReader) uploaders(n ast.Node, path string) {
	f.list(n, path, func(n ast.Node, path string) {
		u := defaultUploader()
		isMapping := f.mapping(n, path,
			field{"name", f.text(&u.Name)},
			field{"spool", f.path(&u.Spool)},
			field{"subdirectories", f.boolean(&u.Subdirectories)},
			field{"cron_time", f.text(&u.CronTime)},
			field{"watch", f.boolean(&u.Watch)},
			field{"max_conn", f.whole(&u.MaxConn)},
			field{"filter", f.regexp(&u.Filter)},
			field{"ignore", f.regexp(&u.Ignore)},
			field{"final_names", f.regexp(&u.FinalNames)},
			field{"nexthop", f.nexthop(&u.Nexthop)},
			field{"after", f.after(&u)},
			field{"ready", f.text(&u.Ready)},
			field{"settle", f.duration(&u.Settle)},
			field{"window", f.whole(&u.Window)},
			field{"max_age", f.duration(&u.MaxAge)},
			field{"rate", f.rate(&u.Rate)},
		)
		if u.Name == "" {
			u.Name = u.Spool
		}
		if isMapping {
			f.c.Uploaders = append(f.c.Uploaders, u)
		}
	})
}

// checkUploader judges one uploader.
func (c Config) checkUploader(ps *Problems, i int) {
	u, k := c.Uploaders[i], c.checker(ps, fmt.Sprintf("uploaders[%d]", i))
	if u.Spool == "" {
		k.missing("spool", "write spool: DIR, the outbox")
	}
	if u.Nexthop.None() {
		k.missing("nexthop", "write nexthop: and below it - { match: '', cluster: NAME }")
	}
	if u.Name != u.Spool { // one that is the path may have any form
		k.legal("name", u.Name)
		for j, other := range c.Uploaders[:i] {
			if u.Name == other.Name {
				k.problem("name", "give each uploader a name of its own", "name %s is taken%s", quote(u.Name), onLine(c.at(fmt.Sprintf("uploaders[%d].name", j))))
			}
		}
	}
	if _, err := ParseCron(u.CronTime); err != nil {
		k.problem("cron_time", `write six fields, second first, in UTC: "*/10 * * * * *"`, "cron_time %s: %v", quote(u.CronTime), err)
	}
	if u.Ignore != nil && u.Ignore.String() == "" {
		k.problem("ignore", "write a pattern, or leave it out", "ignore is empty, which matches every file")
	}
	k.oneOf("ready", u.Ready, "auto", "done-file", "quiet", "rename")
	k.within("max_conn", u.MaxConn, 1, 1000)
	k.within("window", u.Window, 1, 1_000_000)
	if u.Settle <= 0 || u.Settle > time.Hour {
		k.problem("settle", "write more than 0 and at most 1h", "settle is %s", u.Settle)
	}
	if u.Rate != 0 && u.Rate < minRate {
		k.problem("rate", "write at least 100KB/s, or leave it out", "rate is %d bytes in a second", u.Rate)
	}
	if u.Keep != 0 && u.Keep < minKeep {
		k.problem("after.keep", "write at least 1h, such as 30d, or leave it out to keep all", "keep is %s", u.Keep)
	}
	if u.Keep != 0 && runtime.GOOS != "linux" {
		k.problem("after.keep", "leave it out, and remove old files yourself", "keep needs Linux, which tells since when a file lies in the archive")
	}
	if u.MaxAge != 0 && u.MaxAge < time.Second {
		k.problem("max_age", "write at least 1s, or 0 to try for ever", "max_age is %s", u.MaxAge)
	}
}

// nexthop takes a list of rules or one expression.
func (f fileReader) nexthop(to *routing.Rules) take {
	return func(n ast.Node, path string) {
		switch n.(type) {
		case *ast.SequenceNode:
			*to = f.rules(n, path)
		case *ast.StringNode, *ast.LiteralNode:
			if text, ok := f.str(n, path); ok {
				*to = f.expression(n, text)
			}
		default:
			f.wrongType(n, path, "a list of rules or one expression in quotes")
		}
	}
}

func (f fileReader) expression(n ast.Node, text string) routing.Rules {
	rules, err := routing.ParseRules(text)
	if err == nil {
		return rules
	}
	remedy := "it sees name, size, ext and outbox and gives a cluster, a list of clusters or nil: " +
		`'ext == ".json" ? "cluster1" : nil'`
	if fsm.CheckIdent(text) == nil {
		remedy = `a cluster's name goes in quotes of its own: '"` + text + `"'`
	}
	f.problems.add(f.at(n), remedy, "nexthop: %v", err)
	return routing.Rules{}
}

func (f fileReader) rules(n ast.Node, path string) routing.Rules {
	var list []routing.Rule
	complete := true
	f.list(n, path, func(n ast.Node, path string) {
		var r routing.Rule
		f.mapping(n, path,
			field{"match", f.match(&r.Match)},
			field{"cluster", f.clusterNames(&r.Clusters)},
		)
		for _, key := range []string{"match", "cluster"} {
			if _, ok := n.(*ast.MappingNode); ok && !f.places.given(join(path, key)) {
				f.problems.add(f.at(n), `write { match: '\.json$', cluster: NAME }; match: '' is every name`,
					"the rule lacks %s", key)
			}
		}
		list = append(list, r)
		complete = complete && r.Match != nil && len(r.Clusters) > 0
	})
	if !complete {
		return routing.Rules{} // each gap has its problem
	}
	if len(list) == 0 {
		f.problems.add(f.at(n), `write at least one: - { match: '', cluster: NAME }`, "nexthop has no rules")
	}
	rules, err := routing.NewRules(list...)
	if err != nil {
		f.problems.add(f.at(n), remedyIdent, "nexthop: %v", err)
	}
	return rules
}

const remedyAfter = `write delete, or archive and a directory: "archive: DIR"`

// after takes what becomes of a file once it is delivered.
func (f fileReader) after(u *Uploader) take {
	return func(n ast.Node, path string) {
		if _, ok := n.(*ast.MappingNode); ok {
			f.mapping(n, path, field{"archive", f.path(&u.Archive)}, field{"keep", f.duration(&u.Keep)})
			if !f.places.given(join(path, "archive")) {
				f.problems.add(f.at(n), remedyAfter, "after does not say what to do")
			}
			return
		}
		text, ok := f.str(n, path)
		if !ok || text == "delete" {
			return
		}
		dir, ok := strings.CutPrefix(text, "archive:")
		if dir = strings.TrimSpace(dir); !ok || dir == "" {
			f.problems.add(f.at(n), remedyAfter, "after: %s is unknown", quote(text))
			return
		}
		f.setPath(&u.Archive, n, path, dir)
	}
}

// ruleWarnings tell of rules that do nothing.
func (c Config) ruleWarnings(ps *Problems) {
	for i, u := range c.Uploaders {
		matchesAll := 0
		for j, r := range u.Nexthop.List() {
			path := fmt.Sprintf("uploaders[%d].nexthop[%d]", i, j)
			if matchesAll > 0 {
				ps.add(c.at(path), "put it before that one", "rule %d is never reached: rule %d matches every name", j+1, matchesAll)
			} else if r.Match.String() == "" {
				matchesAll = j + 1
			}
			for _, name := range r.Clusters {
				// Which clusters a network has is not known before it is asked.
				if _, ok := c.Table.Clusters[name]; !ok && c.Kind() == KindStatic {
					ps.add(c.at(path+".cluster"), "its files wait in the outbox until it exists", "cluster %s is unknown: the static file does not have it", name)
				}
			}
		}
	}
}
