package setupcmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// optionsPointer stands for optionsHelp in the help of init and join.
const optionsPointer = `Options follow a comma, as in --send sales,ordered or --collect sales,by-sender.
'bucket-relay add --help' lists them.`

// optionsHelp is the part of add's help that lists the options of outboxes and inboxes.
func optionsHelp() string {
	return `Options follow a comma, as in sales,ordered,rate=1MB/s. no-NAME restores the
default. A value with a comma needs quotes, as in 'sales,send_window="Sat,Sun"'.
match and exclude take shell patterns and can be repeated, as in
'sales,match=*.{csv,txt},exclude=cache/,exclude=/build'.
` + listOptions("--send", config.SendSchema()) + "\n" + listOptions("--copy", config.CopySchema()) + "\n" +
		listOptions("--collect", config.InboxSchema()) + "\n\n" + cli.InboxOptionsHelp + treeHelp
}

// treeHelp continues cli.InboxOptionsHelp with an option that the centre cannot choose.
const treeHelp = `
  tree       with tree on --copy too, hidden and executable files and empty
             directories arrive; use it only if you trust the senders`

// listOptions lists the options of a flag on indented lines.
func listOptions(flag string, schema config.Schema) string {
	const width = 80
	text := ""
	line := "  " + flag + ":"
	for _, name := range schema.Names() {
		if len(line)+len(name)+2 > width {
			text += line + "\n"
			line = "   "
		}
		line += " " + name + ","
	}
	return text + strings.TrimSuffix(line, ",")
}

// extractOptions removes the options from the values of the flags. The invitation gets the options that a token can carry.
func (f *spoolFlags) extractOptions(inv *setup.Invitation, resolve func(string) (string, error)) (err error) {
	f.options.Send, err = f.cutOptions("--send", f.send, config.SendSchema(), resolve)
	if err != nil {
		return err
	}
	f.options.Copy, err = f.cutOptions("--copy", f.copy, config.CopySchema(), setup.CopiedDir)
	if err != nil {
		return err
	}
	f.options.Collect, err = f.cutOptions("--collect", f.collect, config.InboxSchema(), resolve)
	if err != nil {
		return err
	}
	inv.Options = inv.Options.Edited(f.on, nil)
	all := inv.AllOptions().Edited(nil, f.off)
	if err := cmp.Or(config.CheckOptionChange(f.on, f.off), config.CheckInboxOptions(all), config.CheckTurnedOff(all, f.off)); err != nil {
		return fmt.Errorf("--collect: %w", err)
	}
	return nil
}

// cutOptions is extractOptions for the values of one flag.
func (f *spoolFlags) cutOptions(
	flag string, values []string, schema config.Schema, resolve func(string) (string, error),
) (setup.SpoolOptions, error) {
	all := setup.SpoolOptions{}
	for i, text := range values {
		v, err := setup.ParseValue(flag, text, schema)
		if err != nil {
			return nil, err
		}
		values[i] = v.Target
		f.on = f.on.Edited(config.OptionsByCluster{v.Cluster: v.On}, nil)
		f.off = f.off.Edited(config.OptionsByCluster{v.Cluster: v.Off}, nil)
		s := setup.Spool{Cluster: v.Cluster}
		if _, dir, hasDir := strings.Cut(v.Target, "="); hasDir {
			s.Path, _ = resolve(dir) // addSpools reports the error
		}
		all[s], err = all[s].Merged(v.Options)
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", flag, v.Cluster, err)
		}
	}
	return all, nil
}

// expiryOfPlan describes the existing files that the option keep would delete from a new node's archive.
func expiryOfPlan(p setup.Plan) []string {
	if p.Archive == "" || !slices.ContainsFunc(p.Outboxes(), p.Local.Send.Expires) {
		return nil
	}
	return describeExpiry(p.Archive)
}

// expiryOfChange is like expiryOfPlan for each archive that keeps its files for a shorter time than before.
func expiryOfChange(change *setup.Change) (all []string) {
	for _, u := range change.Next.Uploaders {
		expiredAsEarly := func(old config.Uploader) bool { return old.Archive == u.Archive && old.Keep > 0 && old.Keep <= u.Keep }
		if u.Keep > 0 && !slices.ContainsFunc(change.Config.Uploaders, expiredAsEarly) {
			all = append(all, describeExpiry(u.Archive)...)
		}
	}
	return all
}

func describeExpiry(archive string) []string {
	content, _ := setup.Survey(archive, true, func(string) bool { return true }) // applying the change reports the error
	if content.Files == 0 {
		return nil
	}
	return []string{fmt.Sprintf("The archive %s contains %s. The option keep DELETES each file there when it is old enough.",
		archive, console.Count(content.Files, "file", "files"))}
}

// droppedExcludes describes the patterns that a new list of exclude lacks. The operator may have meant to extend the list.
func droppedExcludes(change *setup.Change) (all []string) {
	for _, u := range change.Next.Uploaders {
		for _, pattern := range uploaderAt(change.Config, u.Dir()).Exclude {
			if len(u.Exclude) > 0 && !slices.Contains(u.Exclude, pattern) {
				all = append(all, fmt.Sprintf("%s will no longer exclude %q, so such files may be sent. To keep a pattern, repeat it in the same option list.", u.Dir(), pattern))
			}
		}
	}
	return all
}

// uploaderAt returns the settings of an outbox or copied directory, or the zero value.
func uploaderAt(cfg config.Config, dir string) config.Uploader {
	for _, u := range cfg.Uploaders {
		if u.Dir() == dir {
			return u
		}
	}
	return config.Uploader{}
}

// optionLike matches the part of a path that may be a mistyped option.
var optionLike = regexp.MustCompile(`,[\w-]+=.*`)

// noteOptionsInPath points out a new directory whose name may be meant as an option.
func noteOptionsInPath(w io.Writer, dir string) {
	part := optionLike.FindString(dir)
	if part == "" {
		return
	}
	if _, err := os.Stat(dir); err != nil {
		fmt.Fprintf(w, "note: %q is a part of the new directory's path; an option's value with a slash needs quotes, as in 'NAME=\"a/b\"'\n", part)
	}
}

// printNewWarnings prints the warnings that a change adds to the configuration.
func printNewWarnings(w io.Writer, before, after config.Problems) {
	for _, p := range after {
		if !slices.ContainsFunc(before, func(old config.Problem) bool { return old.Message == p.Message }) {
			fmt.Fprintf(w, "warning: %s\n", p.ForOptions())
		}
	}
}

// noteDefaultArchives names the default archives that a change adds, because they use the disk of the data directory.
func noteDefaultArchives(w io.Writer, before, after config.Config) {
	for _, u := range after.Uploaders {
		if u.HasDefaultArchive && !slices.ContainsFunc(before.Uploaders, func(old config.Uploader) bool { return old.Archive == u.Archive }) {
			fmt.Fprintf(w, "note: the files that %s delivers stay in %s for %s; 'bucket-relay add --send CLUSTER' changes that with "+
				"--archive or --no-archive\n", u.Spool, u.Archive, console.Age(u.Keep))
		}
	}
}

// noteChangedLayouts points out the files that stay at their old paths when an inbox gains or loses by-sender.
func noteChangedLayouts(w io.Writer, before, after config.Config) {
	for _, col := range after.Collectors {
		hadOtherLayout := func(old config.Collector) bool { return old.Spool == col.Spool && old.BySender != col.BySender }
		if !slices.ContainsFunc(before.Collectors, hadOtherLayout) {
			continue
		}
		content, _ := setup.Survey(col.Spool, true, func(string) bool { return true }) // the node reports an unreadable inbox
		if content.Files > 0 {
			fmt.Fprintf(w, "note: %s has %s, which by-sender does not move; a copied file there is no longer updated at its old path. "+
				"Run 'bucket-relay wait --repair' on each node that copies to %s, and then delete the old copies\n",
				col.Spool, console.Count(content.Files, "file", "files"), col.Cluster)
		}
	}
}

// noteSwitchesLeftOn explains each no-NAME that has not turned its setting off.
func noteSwitchesLeftOn(w io.Writer, options setup.LocalOptions, cfg config.Config) {
	for _, name := range options.LeftOn(cfg) {
		fmt.Fprintf(w, "note: %s stays on, because no-%[1]s restores the default or the centre's value; %[1]s=false turns it off\n", name)
	}
}

const localTimeLayout = "Mon 15:04 MST"

// noteTimes explains each new send window and schedule in the time zone of now. Their meaning may surprise the operator.
func noteTimes(w io.Writer, before, after config.Config, now time.Time) {
	for _, u := range after.Uploaders {
		old := uploaderAt(before, u.Dir())
		if !slices.Equal(u.SendWindow, old.SendWindow) {
			noteSendWindow(w, u, now)
		}
		if hasChanged := u.CronTime != old.CronTime || u.Watch != old.Watch; hasChanged && u.CronTime != config.DefaultCronTime {
			noteSchedule(w, u, now)
		}
	}
}

func noteSendWindow(w io.Writer, u config.Uploader, now time.Time) {
	windows, _ := sendwindow.Parse(u.SendWindow...) // the configuration is valid
	first, changes := windows.NextChange(now)
	if !changes {
		return
	}
	second, _ := windows.NextChange(first)
	format := "opens next on %s, and closes on %s"
	if windows.IsOpen(now) {
		format = "is open until %s, and opens again on %s"
	}
	when := fmt.Sprintf(format, first.In(now.Location()).Format(localTimeLayout), second.In(now.Location()).Format(localTimeLayout))
	if windows.UsesDefaultZone() {
		when += "; a window without a time zone is in UTC"
	}
	fmt.Fprintf(w, "note: the send window of %s %s\n", u.Dir(), when)
}

func noteSchedule(w io.Writer, u config.Uploader, now time.Time) {
	if schedule, err := config.ParseCron(u.CronTime); err == nil {
		next := schedule.Next(now).In(now.Location())
		fmt.Fprintf(w, "note: cron_time scans %s next on %s\n", u.Dir(), next.Format("Mon 2006-01-02 15:04 MST"))
	}
	if u.Watch {
		fmt.Fprintln(w, "note: cron_time alone holds no file back; to send only at certain hours, use send_window")
	}
}

// noteResolvedLinks names the directories whose paths contain a link. [spoolFlags.addTo] must have removed the options.
func (f *spoolFlags) noteResolvedLinks(w io.Writer) {
	for _, value := range slices.Concat(f.send, f.copy, f.collect) {
		_, typed, hasDir := strings.Cut(value, "=")
		path, err := setup.AbsolutePath(typed)
		if !hasDir || err != nil {
			continue
		}
		if resolved, err := setup.ResolveDir(path); err == nil && !strings.EqualFold(resolved, path) {
			fmt.Fprintf(w, "note: %s leads to %s; the node keeps using that directory if a link changes\n", typed, resolved)
		}
	}
}
