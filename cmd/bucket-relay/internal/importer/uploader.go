package importer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// uploader writes the settings of one uploader and its entries in the tests section. several is
// true if the configuration has more than one uploader, and each test must then name its outbox.
func (w *writer) uploader(ctx context.Context, p program, several bool) error {
	w.line("  - spool: %s", quote(p.Spool))
	const maxConn = 1000
	n, err := strconv.Atoi(text(p.MaxConn))
	isMalformed := err != nil && p.MaxConn != nil
	if err == nil && n > maxConn {
		w.line("    max_conn: %d", maxConn)
		w.addNote(p, "max_conn was reduced from %d to the maximum of %d per collector", n, maxConn)
	} else if isMalformed || n != 0 {
		w.line("    max_conn: %s", number(p.MaxConn))
	}
	w.schedule(p)
	r, tests, err := translateRules(ctx, p)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		w.code(ctx, p)
		w.placeholder(p, "    ", "nexthop", err.Error())
		return nil
	}
	w.rules(r)
	if r.crash != "" {
		w.addNote(p, "some file names crash bucket-relay for Node.js, and such files now stay in the outbox: %s", r.crash)
	}
	for _, t := range tests {
		outbox, cluster := "", "null"
		if several {
			outbox = ", outbox: " + quote(p.Spool)
		}
		if t.cluster != "" {
			cluster = quote(t.cluster)
		}
		fmt.Fprintf(&w.tests, "  - { name: %s%s, cluster: %s }\n", quote(t.name), outbox, cluster)
	}
	return nil
}

// translateRules converts filter and nexthop to equivalent rules, and returns tests for them. An error
// explains why the functions cannot be translated.
func translateRules(ctx context.Context, p program) (ruleSet, []test, error) {
	if p.Refused != "" {
		return ruleSet{}, nil, errors.New(p.Refused)
	}
	if err := p.Decisions.translateTree(); err != nil {
		return ruleSet{}, nil, err
	}
	r, err := newRuleSet(p.Decisions)
	if err != nil {
		return r, nil, err
	}
	tests, err := verify(ctx, p, r)
	return r, tests, err
}

// code copies the functions into comments, to help the user write the rules by hand.
func (w *writer) code(ctx context.Context, p program) {
	var got answers
	if err := runProbe(ctx, request{File: p.File, Names: []string{}}, &got); err != nil {
		return // the user can still read them in the source file
	}
	for i, key := range []string{"filter", "nexthop"} {
		w.line("    # %s: %s", key, strings.ReplaceAll(plainLines(got.Code[i]), "\n", "\n    # "))
	}
}

func (w *writer) rules(r ruleSet) {
	if r.filter != "" {
		w.line("    filter: %s", quoteAlways(r.filter))
	}
	if r.expression != "" {
		w.line("    nexthop: |\n      %s", strings.ReplaceAll(r.expression, "\n", "\n      "))
		return
	}
	w.line("    nexthop:")
	for _, rule := range r.rules {
		w.line("      - { match: %s, cluster: %s }", quoteAlways(rule.match), quote(rule.cluster))
	}
}

// schedule writes the settings that determine when the outbox is scanned.
func (w *writer) schedule(p program) {
	spec := text(p.CronTime)
	fields := strings.Fields(spec)
	if len(fields) < 5 {
		w.placeholder(p, "    ", "cron_time", fmt.Sprintf("%q is not a cron schedule", spec))
		return
	}
	day := fields[len(fields)-3]
	month := fields[len(fields)-2]
	weekday := fields[len(fields)-1]
	g, err := gaps(spec)
	switch {
	case err != nil:
		w.placeholder(p, "    ", "cron_time", fmt.Sprintf("%q: %v", spec, err))
		return
	case strings.ContainsAny(month, "0123456789"):
		w.placeholder(p, "    ", "cron_time", fmt.Sprintf("%q has numeric months, which old versions of the Node.js cron package count from 0; January is now 1", spec))
		return
	case day != "*" && weekday != "*":
		w.placeholder(p, "    ", "cron_time", fmt.Sprintf("%q restricts both the day of the month and the weekday, and would now run when either matches", spec))
		return
	}
	w.line("    cron_time: %s", quoteAlways(spec))
	hours := strings.Join(fields[len(fields)-4:], "")              // the hour and all date fields
	if g.longest > time.Minute || strings.Trim(hours, "*") != "" { // the schedule is deliberate, not just frequent polling
		w.line("    watch: false # scan the outbox only at cron_time, as before")
	}
	if strings.ContainsAny(hours, "0123456789") {
		w.addNote(p, "cron_time %q is now interpreted in UTC, not in local time; adjust the hours if your time zone differs", spec)
	}
}

// gap is the shortest and the longest time between two firings of a schedule.
type gap struct{ shortest, longest time.Duration }

// gaps measures the first hundred firings of a schedule.
func gaps(spec string) (gap, error) {
	schedule, err := config.ParseCron(spec)
	if err != nil {
		return gap{}, err
	}
	at := schedule.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC))
	var g gap
	for range 100 {
		next := schedule.Next(at)
		if next.IsZero() {
			break
		}
		between := next.Sub(at)
		if g.shortest == 0 || between < g.shortest {
			g.shortest = between
		}
		g.longest = max(g.longest, between)
		at = next
	}
	return g, nil
}
