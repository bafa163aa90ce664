package config

import (
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Uploader configures one outbox and the delivery of its files.
type Uploader struct {
	// Name identifies the outbox in status output, rules and tests. It must be unique. The default
	// is the path of the copied directory, or else of the outbox.
	Name string `setting:"name"`
	// Spool is the absolute path of the outbox, an existing directory.
	Spool string `setting:"-"`
	// Copy is the absolute path of a directory that the node only reads, or empty. Each version of its files is sent
	// through the outbox once.
	Copy string `setting:"copy"`
	// CopyBuffer limits the bytes of the copies that wait for one inbox. With Copy, the default is 1 GiB.
	CopyBuffer int64 `setting:"copy_buffer"`
	// SendLast has shell patterns for the markers of Copy, which follow the other files of their directories.
	SendLast []string `setting:"send_last"`
	// NeedsRecord makes a copied directory without a record wait for the operator, even at its first start. The set-up
	// commands write the setting together with the record, so the setting outlives a lost data directory.
	NeedsRecord bool `setting:"needs_record"`
	// SendExisting is the operator's answer to join, which an empty data directory lacks. It lifts NeedsRecord for the
	// first start of a site's first device.
	SendExisting bool `setting:"send_existing"`
	// HasDefaultSpool is set if the entry has Copy and no spool. The node then creates Spool in data_dir.
	HasDefaultSpool bool `setting:"-"`
	// DefaultSpool is the outbox that an entry with Copy has without spool.
	DefaultSpool string `setting:"-"`
	// Subdirectories also sends the files in subdirectories. Their names are relative paths.
	Subdirectories bool `setting:"subdirectories"`
	// Tree also sends hidden files, empty directories and the executable bit. It needs Copy, and implies Subdirectories.
	Tree bool `setting:"tree"`
	// Ordered delivers the files in the order in which they were completed. It excludes priorities,
	// MaxAge, Subdirectories and the Ready mode "done-file".
	Ordered bool `setting:"ordered"`
	// CronTime is the schedule for scanning the outbox, in the format of ParseCron. It applies with
	// or without Watch. The default is every ten seconds.
	CronTime string `setting:"cron_time"`
	// Watch sends files as they appear. Without it, files are sent only at CronTime, and not on a
	// start or reload. The default is true.
	Watch bool `setting:"watch"`
	// MaxConn is the maximum number of requests in flight to one collector, 1–1000. The default is
	// 30. The uploader adapts the actual number within this limit.
	MaxConn int `setting:"max_conn"`
	// Match has shell patterns for the files to send. The default, none, selects all files.
	Match []string `setting:"match"`
	// Exclude has shell patterns for the files and directories to leave out. It overrides Match.
	Exclude []string `setting:"exclude"`
	// ExcludeFrom is a file with further entries to leave out, in the format of rsync. The default is nil.
	ExcludeFrom *ExcludeFile `setting:"exclude_from"`
	// Filter selects the names to send, and nil selects all. Other files stay in the outbox. A
	// reload may replace it.
	Filter *regexp.Regexp `setting:"filter"`
	// Ignore matches the paths of files and directories that the node neither sends nor
	// reports; nil matches none. See intake.Selection.
	Ignore *regexp.Regexp `setting:"ignore"`
	// FinalNames matches the names of files that are complete although their suffix suggests an
	// unfinished upload (see spool.IncompleteSuffix). Any other file with such a suffix waits to be
	// renamed if it was written in place, that is, directly in the outbox. The default, nil,
	// matches none. A reload may replace it.
	FinalNames *regexp.Regexp `setting:"final_names"`
	// Nexthop holds the routing rules. A reload may replace it.
	Nexthop routing.Rules `setting:"nexthop"`
	// Archive is the absolute path of an existing directory that keeps delivered files. If it is
	// empty, the default, delivered files are deleted.
	Archive string `setting:"after"`
	// HasDefaultArchive is set if Archive is in data_dir, where the node creates it: on Windows, or for [OptionKeep].
	HasDefaultArchive bool `setting:"-"`
	// Keep is how long a file stays in the archive. The default, 0, means forever. Other values
	// must be at least minKeep, and the archive must then hold no other files.
	Keep time.Duration `setting:"keep"`
	// Ready selects how the node detects that a file is complete: "auto" (default), "done-file",
	// "quiet" or "rename".
	Ready string `setting:"ready"`
	// Settle is how long a closed file must be unchanged under "auto" and "quiet".
	// More than 0, at most 1h; the default is 10s, or 1m with Copy on Windows. See also ShortSettle and SettleUnseen.
	Settle time.Duration `setting:"settle"`
	// Window is the maximum number of queued files in memory, 1–1,000,000. A larger number uses more memory,
	// and a smaller one reduces throughput. The default is 4096.
	Window int `setting:"window"`
	// MaxAge is the time after which an undelivered file becomes a dead letter. The default, 0,
	// retries forever. Other values must be at least 1s.
	MaxAge time.Duration `setting:"max_age"`
	// Rate limits the total sent to all collectors, in bytes per second. The default, 0, means no
	// limit. Other values must be at least minRate.
	Rate int64 `setting:"rate"`
	// SendWindow lists the periods in which files without high priority are sent, in the format of
	// sendwindow.Parse. The default, none, means always.
	SendWindow []string `setting:"send_window"`
	// HasCentralWindow is set if SendWindow comes from the site's token instead of the file.
	HasCentralWindow bool `setting:"-"`
	// Compress says when connections to collectors are compressed: "auto" (default), "never" or
	// "always".
	Compress string `setting:"compress"`
	// PreviousVersions limits the bytes of the delivered files that are kept, so that their next versions can be
	// sent as patches. The default is 4 GiB, and 0 keeps none.
	PreviousVersions int64 `setting:"previous_versions"`
	// Managed is set if the outbox comes from the site's token instead of the file. See [Managed].
	Managed bool `setting:"-"`
}

// minRate is the lowest rate. Below it, headers would be a large part of the traffic.
const minRate = 1000

// Selection returns the settings that decide which entries are sent.
func (u Uploader) Selection() intake.Selection {
	return intake.Selection{
		Subdirectories: u.Subdirectories,
		Tree:           u.Tree,
		IsCopied:       u.Copy != "",
		HasDoneFiles:   u.Ready == string(intake.DoneFile),
		Match:          parsePatterns(u.Match),
		Exclude:        parsePatterns(u.Exclude),
		ExcludeFrom:    u.ExcludeFrom.rulesInForce(),
		Filter:         u.Filter,
		Ignore:         u.Ignore,
		Final:          u.FinalNames,
	}
}

// ShortSettle returns the settle time of a file for which a command waits. It shortens only the default, because any other
// value is the operator's statement about the pauses of the writers.
func (u Uploader) ShortSettle() time.Duration {
	if u.Settle == defaultSettle {
		return shortSettle
	}
	return u.Settle
}

// SettleUnseen returns how long a file must be unchanged when the node cannot see its writers. That
// is intake.DefaultSettleUnseen while Settle has its default value or is shortSettle. Otherwise it is
// Settle, but at least minSettleUnseen.
func (u Uploader) SettleUnseen() time.Duration {
	if u.ShortSettle() == shortSettle {
		return intake.DefaultSettleUnseen
	}
	return max(u.Settle, minSettleUnseen)
}

// ListedUploaders returns the entries of the file's list uploaders, in order.
func (c Config) ListedUploaders() []Uploader {
	return slices.DeleteFunc(slices.Clone(c.Uploaders), func(u Uploader) bool { return u.Managed })
}

const (
	// defaultSettle covers a script that appends to a file with pauses of a few seconds.
	defaultSettle = 10 * time.Second
	shortSettle   = time.Second
	// minSettleUnseen is the lower bound of SettleUnseen. An operator may choose a short settle
	// time for files that are known to be closed. If that time also applied when the node cannot
	// see the writers, a file would be sent incomplete whenever its writer paused.
	minSettleUnseen = 10 * time.Second
)

// minKeep is the smallest Keep. An archive is scanned for expired files at this interval, so a
// shorter time could not be honored.
const minKeep = time.Hour

// DefaultCronTime is the default of [Uploader.CronTime].
const DefaultCronTime = "*/10 * * * * *"

func defaultUploader() Uploader {
	return Uploader{
		CronTime:         DefaultCronTime,
		Watch:            true,
		MaxConn:          30,
		Ready:            "auto",
		Settle:           defaultSettle,
		Window:           4096,
		Compress:         "auto",
		PreviousVersions: 4 << 30,
	}
}

func (f fileReader) uploaders(n ast.Node, path string) {
	f.list(n, path, func(n ast.Node, path string) {
		u := defaultUploader()
		isMapping := f.mapping(n, path,
			field{"name", f.text(&u.Name)},
			field{"spool", f.path(&u.Spool)},
			field{"copy", f.path(&u.Copy)},
			field{"send_last", f.patterns(&u.SendLast, "send_last")},
			field{"copy_buffer", f.size(&u.CopyBuffer)},
			field{"needs_record", f.boolean(&u.NeedsRecord)},
			field{"send_existing", f.boolean(&u.SendExisting)},
			field{"subdirectories", f.boolean(&u.Subdirectories)},
			field{"tree", f.boolean(&u.Tree)},
			field{"ordered", f.boolean(&u.Ordered)},
			field{"cron_time", f.text(&u.CronTime)},
			field{"watch", f.boolean(&u.Watch)},
			field{"max_conn", f.integer(&u.MaxConn)},
			field{"match", f.patterns(&u.Match, "match")},
			field{"exclude", f.patterns(&u.Exclude, "exclude")},
			field{"exclude_from", f.excludeFile(&u.ExcludeFrom)},
			field{"filter", f.selectingRegexp(&u.Filter)},
			field{"ignore", f.selectingRegexp(&u.Ignore)},
			field{"final_names", f.regexp(&u.FinalNames)},
			field{"nexthop", f.nexthop(&u.Nexthop)},
			field{"after", f.after(&u)},
			field{"ready", f.text(&u.Ready)},
			field{"settle", f.duration(&u.Settle)},
			field{"window", f.integer(&u.Window)},
			field{"max_age", f.duration(&u.MaxAge)},
			field{"rate", f.rate(&u.Rate)},
			field{"previous_versions", f.size(&u.PreviousVersions)},
			field{"send_window", f.sendWindow(&u.SendWindow)},
			field{"compress", f.choice(&u.Compress, "auto, never or always")},
		)
		if u.Tree && !f.positions.given(join(path, "subdirectories")) {
			u.Subdirectories = true
		}
		if u.Name == "" {
			u.Name = u.Dir()
		}
		if isMapping {
			f.c.Uploaders = append(f.c.Uploaders, u)
		}
	})
}

// checkUploader validates one uploader.
func (c Config) checkUploader(ps *Problems, i int) {
	u := c.Uploaders[i]
	k := c.checker(ps, fmt.Sprintf("uploaders[%d]", i))
	if u.Spool == "" {
		k.missing("spool", "set it to the outbox directory")
	}
	if u.Nexthop.None() {
		k.missing("nexthop", "add a routing rule, such as nexthop: [ { match: '', cluster: NAME } ]")
	}
	if u.Name != u.Dir() { // the default name is the path, which need not be an identifier
		k.identifier("name", u.Name)
		for j, other := range c.Uploaders[:i] {
			if u.Name == other.Name {
				k.problem("name", "give each outbox a unique name", "name %s is already used by another outbox%s", quote(u.Name), onLine(c.At(fmt.Sprintf("uploaders[%d].name", j))))
			}
		}
	}
	if _, err := ParseCron(u.CronTime); err != nil {
		k.problem("cron_time", `use six fields (second, minute, hour, day, month, weekday) and an optional time zone, such as "*/10 * * * * *"`, "cron_time %s: %v", quote(u.CronTime), err)
	}
	u.checkSendWindow(k)
	u.checkMatch(k)
	if u.Ignore != nil && u.Ignore.String() == "" {
		k.problem("ignore", "set a pattern or remove the setting", "ignore is empty, which matches every file")
	}
	k.oneOf("ready", u.Ready, "auto", "done-file", "quiet", "rename")
	checkOrdered(k, u)
	checkCopy(k, u)
	checkCopiedTree(k, u)
	k.oneOf("compress", u.Compress, "auto", "never", "always")
	k.inRange("max_conn", u.MaxConn, 1, 1000)
	k.inRange("window", u.Window, 1, 1_000_000)
	if u.Settle <= 0 || u.Settle > time.Hour {
		k.problem("settle", "use more than 0s and at most 1h", "settle %s is out of range", u.Settle)
	}
	if u.Rate != 0 && u.Rate < minRate {
		k.problem("rate", "use at least 1KB/s, or remove the setting for no limit", "rate is too low (%d bytes per second)", u.Rate)
	}
	if u.PreviousVersions != 0 && u.PreviousVersions < 16<<10 { // smaller files are not kept
		k.problem("previous_versions", "use a size such as 500MiB, or 0 to keep no copies", "previous_versions is a size, and %d bytes hold no version", u.PreviousVersions)
	}
	if u.Keep != 0 && u.Keep < minKeep {
		k.problem("after.keep", "use at least 1h, such as 30d, or remove the setting to keep all files", "keep %s is too short", u.Keep)
	}
	if u.Keep != 0 && runtime.GOOS != "linux" && !c.isOnWindows() {
		k.problem("after.keep", "remove the setting and delete old files with another tool", "keep is supported only on Linux and Windows, where the node can determine when a file was archived")
	}
	if u.MaxAge != 0 && u.MaxAge < time.Second {
		k.problem("max_age", "use at least 1s, or 0 to retry indefinitely", "max_age %s is too short", u.MaxAge)
	}
}

// nexthop reads a list of rules or one expression.
func (f fileReader) nexthop(to *routing.Rules) decodeFunc {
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
	remedy := "an expression can use name, size, ext and outbox, and must return a cluster, a list of clusters or nil, as in " +
		`'ext == ".json" ? "cluster1" : nil'`
	if fsm.CheckIdent(text) == nil {
		remedy = `a cluster name in an expression needs its own quotes: '"` + text + `"'`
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
			field{"priority", f.priority(&r.Urgent)},
		)
		for _, key := range []string{"match", "cluster"} {
			if _, ok := n.(*ast.MappingNode); ok && !f.positions.given(join(path, key)) {
				f.problems.add(f.at(n), `use the form { match: '\.json$', cluster: NAME }; match: '' matches every file`,
					"%s is missing from the rule", key)
			}
		}
		list = append(list, r)
		complete = complete && r.Match != nil && len(r.Clusters) > 0
	})
	if !complete {
		return routing.Rules{} // each incomplete rule has been reported
	}
	if len(list) == 0 {
		f.problems.add(f.at(n), `add at least one, such as { match: '', cluster: NAME }`, "nexthop has no rules")
	}
	rules, err := routing.NewRules(list...)
	if err != nil {
		f.problems.add(f.at(n), remedyIdent, "nexthop: %v", err)
	}
	return rules
}

// priority reads whether a rule has high priority.
func (r *reader) priority(urgent *bool) decodeFunc {
	return parsed(r, urgent, "high or normal", "use high or normal", func(s string) (bool, error) {
		if s != priorityHigh && s != "normal" {
			return false, fmt.Errorf("unknown value %s", quote(s))
		}
		return s == priorityHigh, nil
	})
}

const priorityHigh = "high"

const remedyAfter = `use delete or { archive: DIR }`

// after reads the setting that deletes or archives delivered files.
func (f fileReader) after(u *Uploader) decodeFunc {
	return func(n ast.Node, path string) {
		if _, ok := n.(*ast.MappingNode); ok {
			f.mapping(n, path, field{"archive", f.path(&u.Archive)}, field{"keep", f.duration(&u.Keep)})
			keepsDefault := f.c.isOnWindows() && f.positions.given(join(path, "keep"))
			if !f.positions.given(join(path, "archive")) && !keepsDefault {
				f.problems.add(f.at(n), remedyAfter, "after.archive is missing")
				f.problems.rewordForOptions("keep needs an archive; add --archive DIRECTORY")
			}
			return
		}
		text, ok := f.str(n, path)
		if !ok || text == "delete" {
			return
		}
		dir, ok := strings.CutPrefix(text, "archive:")
		if dir = strings.TrimSpace(dir); !ok || dir == "" {
			f.problems.add(f.at(n), remedyAfter, "after: unknown value %s", quote(text))
			return
		}
		f.setPath(&u.Archive, n, path, dir)
	}
}

// ruleWarnings warns about unreachable rules and about clusters that the static file lacks.
func (c Config) ruleWarnings(ps *Problems) {
	for i, u := range c.Uploaders {
		matchesAll := 0
		for j, r := range u.Nexthop.List() {
			path := fmt.Sprintf("uploaders[%d].nexthop[%d]", i, j)
			if matchesAll > 0 {
				ps.add(c.At(path), fmt.Sprintf("move it before rule %d", matchesAll), "rule %d is never reached: rule %d matches every name", j+1, matchesAll)
			} else if r.Match.String() == "" {
				matchesAll = j + 1
			}
			for _, name := range r.Clusters {
				// Only a static network's clusters are known at this point.
				if _, ok := c.Table.Clusters[name]; !ok && c.Kind() == KindStatic {
					ps.add(c.At(path+".cluster"), "add the cluster there, or its files will wait in the outbox", "cluster %s is not in the static file", name)
				}
			}
		}
	}
}

// checkOrdered rejects the settings of an uploader that contradict `ordered`.
func checkOrdered(k checker, u Uploader) {
	if !u.Ordered {
		return
	}
	for i, rule := range u.Nexthop.List() {
		if rule.Urgent {
			k.problem(fmt.Sprintf("nexthop[%d].priority", i), "remove priority, or send the urgent files from another outbox",
				"priority contradicts ordered: an urgent file would overtake earlier files")
		}
	}
	if u.MaxAge != 0 {
		k.contradiction("max_age", "ordered", fmt.Sprintf("remove max_age; %s gives up on a file that blocks its queue", message.Run("queue skip").Mention()),
			"max_age contradicts ordered: later files would be delivered without a file that has expired")
	}
	if u.Subdirectories {
		k.contradiction("subdirectories", "ordered", "remove subdirectories, and put the files into the outbox itself",
			"subdirectories contradicts ordered: the node cannot tell in which order the files of a new directory were completed")
	}
	if u.Ready == string(intake.DoneFile) {
		k.contradiction("ready", "ordered", "remove ready, and rename each file into the outbox; a .done file is then delivered after its data file",
			"ready: done-file contradicts ordered: a claim that is interrupted changes the time of the .done files, which is the only record of their order")
	}
}

// checkNumbered rejects the settings of a collector that contradict `numbered`.
func checkNumbered(k checker, col Collector) {
	if !col.Numbered {
		return
	}
	if col.Subdirectories {
		k.contradiction("subdirectories", "numbered", "remove one of the two settings",
			"subdirectories contradicts numbered: files in different directories cannot be sorted by name")
	}
	if col.BySender {
		each := message.Run("each").With("--ordered").With("--by-sender")
		k.contradiction("by_sender", "numbered", fmt.Sprintf("remove by_sender; %s tells the senders of a numbered inbox apart", each.Mention()),
			"by_sender contradicts numbered: files in different directories cannot be sorted by name")
	}
	if col.OnConflict == "reject" || col.OnConflict == "replace" {
		k.contradiction("on_conflict", "numbered", "remove on_conflict",
			"on_conflict: %s contradicts numbered: every file gets a new name, so no name is ever in use", col.OnConflict)
	}
}

// sendWindow reads one window or a list of windows.
func (f fileReader) sendWindow(to *[]string) decodeFunc {
	return f.oneOrList(func(n ast.Node, path string) {
		if text, ok := f.str(n, path); ok {
			*to = append(*to, text)
		}
	})
}

func (u Uploader) checkSendWindow(k checker) {
	if _, err := sendwindow.Parse(u.SendWindow...); errors.Is(err, sendwindow.ErrTooMany) {
		k.problem("send_window", "merge adjacent times, and name several weekdays in one window, as in 'Mon-Fri 22:00-06:00'", "send_window %v", err)
		return
	}
	for _, text := range u.SendWindow {
		if _, err := sendwindow.Parse(text); err != nil {
			k.problem("send_window", "use optional weekdays, times and a time zone, such as 'Mon-Fri 22:00-06:00 Europe/Berlin'", "send_window %v", err)
		}
	}
}

// sendWindowWarnings warns about a forgotten time zone, and about files that would expire while they
// wait for a window.
func (c Config) sendWindowWarnings(ps *Problems) {
	for i, u := range c.Uploaders {
		windows, err := sendwindow.Parse(u.SendWindow...)
		if err != nil {
			continue // checkSendWindow reports it
		}
		k := c.checker(ps, fmt.Sprintf("uploaders[%d]", i))
		if windows.LacksZone() {
			k.problem("send_window", "end each entry with its time zone, and put an entry that contains a comma in quotes",
				"send_window has an entry without a time zone, which is in UTC unlike the others")
		}
		if gap := windows.LongestGap(cronEpoch); u.MaxAge != 0 && u.MaxAge <= gap {
			k.problem("max_age", "raise max_age, or remove it",
				"max_age is %s but send_window is closed for up to %s, so waiting files can become dead letters without an attempt", u.MaxAge, gap)
		}
	}
}
