package sitecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

func newSitesSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set SITE... [--send CLUSTER[,OPTION]...] [--collect CLUSTER[,OPTION]...]",
		Short: "Change what sites may send and collect",
		Long: `Change what sites may send and collect, without a login on the sites. SITE is a
name, or a pattern such as 'shop-*'. Whatever the flags do not name stays as it
is. The exit code is 1 if a matching site had to be skipped.

For a new cluster, a site opens out/CLUSTER or in/CLUSTER in its base directory,
by default /srv/relay. After --no-send or --no-collect, its files stay on its disk.

` + cli.SendOptionsHelp + `
` + cli.InboxOptionsHelp + `
CLUSTER,no-OPTION turns an option off. A site's own configuration wins over these.`,
		Example: `  sudo bucket-relay sites set a --send alarms --collect prices,replace
  sudo bucket-relay sites set a --send alarms,rate=200KB/s
  sudo bucket-relay sites set a --no-collect prices --dry-run`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: cli.CompleteFromNode(lookup.CompleteSites),
	}
	rights := addRightsFlags(cmd)
	asking := addSiteChangeFlags(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		change, err := rights.change(cmd)
		if err != nil {
			return cli.Usage(err)
		}
		sites, err := c.Node.Sites(ctx)
		if err != nil {
			return err
		}
		change.Sites = c.Args
		change.DryRun = true
		result, err := c.Node.SetSites(ctx, change)
		if err != nil {
			return err
		}
		noteNewClusters(ctx, c, change)
		noteAbsentRights(c.Stderr, change, result)
		noteDefaultZones(c.Stderr, change.SendOptions)
		noteServedInboxes(c.Stderr, change.StopOptions)
		if !asking.dryRun {
			if result, err = applySiteChange(ctx, c, asking, change, result); err != nil {
				return err
			}
		}
		if err := cli.Show(c, result, nil, func(w io.Writer, r httpapi.SitesChanged) {
			printSitesChanged(c, w, change, r, sites.Sites)
		}); err != nil {
			return err
		}
		if skipped := countSkipped(result); skipped > 0 {
			return fmt.Errorf("skipped %s; the output says why", console.Count(skipped, "site", "sites"))
		}
		return nil
	})
}

// rightsFlags holds the flags of 'sites set' that describe the change.
type rightsFlags struct {
	send, collect, noSend, noCollect []string
	subdirectories, renew            bool
	lifetime                         string
}

func addRightsFlags(cmd *cobra.Command) *rightsFlags {
	f := &rightsFlags{}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.send, "send", nil, "let the sites send to a cluster, as `cluster[,option]...`; can be repeated")
	flags.StringArrayVar(&f.collect, "collect", nil, "let the sites collect for a cluster, as `cluster[,option]...`; can be repeated")
	flags.StringArrayVar(&f.noSend, "no-send", nil, "withdraw the right to send to this `cluster`; can be repeated")
	flags.StringArrayVar(&f.noCollect, "no-collect", nil, "withdraw the right to collect for this `cluster`; can be repeated")
	flags.BoolVar(&f.subdirectories, "subdirectories", false, "also send and receive the files in subdirectories; --subdirectories=false ends that")
	flags.BoolVar(&f.renew, "renew", false, "switch to tokens that renew themselves; a site with a chosen --expires must be named exactly")
	flags.StringVar(&f.lifetime, "lifetime", "", "with --renew, the lifetime of each token, such as 90d (default: unchanged, or 365d)")
	for _, name := range []string{"send", "collect", "no-send", "no-collect"} {
		cli.CompleteFlag(cmd, name, cli.CompleteFromNode(lookup.CompleteClusters))
	}
	cli.NoCompletion(cmd, "lifetime")
	return f
}

// change checks the flags and converts them to a request without sites.
func (f *rightsFlags) change(cmd *cobra.Command) (httpapi.SiteChange, error) {
	change := httpapi.SiteChange{StopSend: f.noSend, StopCollect: f.noCollect, Renew: f.renew}
	var err error
	change.Send, change.SendOptions, err = setup.ParseSendChanges(f.send, false)
	if err != nil {
		return change, err
	}
	change.Collect, change.Options, change.StopOptions, err = setup.ParseOptionChanges(f.collect)
	if err != nil {
		return change, err
	}
	if cmd.Flags().Changed("subdirectories") {
		change.Subdirectories = &f.subdirectories
	}
	if cmd.Flags().Changed("lifetime") {
		lifetime, err := httpapi.ParseDuration(f.lifetime)
		if err != nil {
			return change, fmt.Errorf("--lifetime %w", err)
		}
		change.Lifetime = lifetime.String()
	}
	return change, checkSiteChange(change)
}

// checkSiteChange rejects a change that is empty, contradicts itself or names anything but clusters.
func checkSiteChange(change httpapi.SiteChange) error {
	clusters := slices.Concat(change.Send, change.Collect, change.StopSend, change.StopCollect,
		config.OptionsByCluster(change.StopOptions).Clusters(), config.SendOptions(change.SendOptions).Clusters())
	for _, cluster := range clusters {
		switch {
		case strings.Contains(cluster, "="):
			return fmt.Errorf("%q: only a site itself can choose its directories; give only the cluster", cluster)
		case strings.Contains(cluster, ","):
			return fmt.Errorf("%q: want one cluster; repeat the flag for each cluster", cluster)
		case cluster != "*" && setup.CheckName(cluster) != nil:
			return setup.CheckName(cluster)
		case slices.Contains(change.Send, cluster) && slices.Contains(change.StopSend, cluster):
			return fmt.Errorf("--send and --no-send both name %s", cluster)
		case slices.Contains(change.Collect, cluster) && slices.Contains(change.StopCollect, cluster):
			return fmt.Errorf("--collect and --no-collect both name %s", cluster)
		}
	}
	switch {
	case change.Lifetime != "" && !change.Renew:
		return errors.New("--lifetime needs --renew")
	case len(clusters) == 0 && !change.Renew && change.Subdirectories == nil:
		return errors.New("give a change: --send, --collect, --no-send, --no-collect, --subdirectories or --renew")
	}
	return nil
}

// applySiteChange asks for confirmation, and makes the change for the sites that it changed in the dry run. The
// result also has the other sites of the dry run.
func applySiteChange(
	ctx context.Context, c *cli.Call, asking *siteChange, change httpapi.SiteChange, plan httpapi.SitesChanged,
) (httpapi.SitesChanged, error) {
	change.Sites = nil
	change.DryRun = false
	var others []httpapi.SiteChanged
	for _, s := range plan.Sites {
		if s.Changed {
			change.Sites = append(change.Sites, s.Name)
		} else {
			others = append(others, s)
		}
	}
	if len(change.Sites) == 0 {
		return httpapi.SitesChanged{Sites: others}, nil
	}
	if asking.needsConfirmation(change.Sites) {
		printPlan(c.Stderr, plan)
	}
	if err := asking.confirm(ctx, c, "change the rights of", change.Sites); err != nil {
		return plan, err
	}
	result, err := c.Node.SetSites(ctx, change)
	if err != nil {
		return result, err
	}
	result.Sites = append(result.Sites, others...)
	slices.SortFunc(result.Sites, func(a, b httpapi.SiteChanged) int { return httpapi.CompareNames(a.Name, b.Name) })
	return result, nil
}

// printPlan prints each change of a dry run once, with the sites that it applies to.
func printPlan(w io.Writer, plan httpapi.SitesChanged) {
	var changes siteNotes
	for _, s := range plan.Sites {
		if s.Changed {
			changes.add("after the change, "+describeSiteChange(s), s.Name)
		}
	}
	changes.print(w)
}

// noteNewClusters points out a cluster that does not exist, which is often a typing error.
func noteNewClusters(ctx context.Context, c *cli.Call, change httpapi.SiteChange) {
	if len(change.Send)+len(change.Collect) == 0 {
		return
	}
	table, err := c.Node.Clusters(ctx, 0, 0)
	if err != nil {
		return // the change does not depend on the note
	}
	for _, cluster := range setup.NamedClusters(change.Send) {
		if _, known := table.Clusters[cluster]; !known && !slices.Contains(change.Collect, cluster) {
			fmt.Fprintf(c.Stderr, "note: the cluster %s does not exist yet; files for it wait until it has an inbox\n", cluster)
		}
	}
	for _, cluster := range setup.NamedClusters(change.Collect) {
		if _, known := table.Clusters[cluster]; !known {
			fmt.Fprintf(c.Stderr, "note: the cluster %s does not exist yet; its first inbox creates it\n", cluster)
		}
	}
}

// noteAbsentRights points out the withdrawal of a right that no site had, which is often a typing error.
func noteAbsentRights(w io.Writer, change httpapi.SiteChange, r httpapi.SitesChanged) {
	var send, collect []string
	for _, s := range r.Sites {
		send = append(send, s.Before.Send...)
		collect = append(collect, s.Before.Collect...)
	}
	for _, cluster := range added(send, change.StopSend) {
		fmt.Fprintf(w, "warning: --no-send %s: no matching site had that right; check the name\n", cluster)
	}
	for _, cluster := range added(collect, change.StopCollect) {
		fmt.Fprintf(w, "warning: --no-collect %s: no matching site had that right; check the name\n", cluster)
	}
}

// noteServedInboxes points out that the centre cannot turn off the defaults of an inbox that 'each' serves.
func noteServedInboxes(w io.Writer, off config.OptionsByCluster) {
	for _, cluster := range off.Clusters() {
		if option := config.RetainOption(off[cluster]); option != "" {
			fmt.Fprintf(w, "note: an inbox that 'each' serves has the option %s by default; to turn that off too, run %s at the site\n",
				option, cli.Suggest("add", "--collect", cluster+",no-"+strings.Join(off[cluster], ",no-")))
		}
	}
}

// noteDefaultZones points out each send window that names no time zone.
func noteDefaultZones(w io.Writer, options config.SendOptions) {
	for _, cluster := range options.Clusters() {
		windows, err := sendwindow.Parse(config.Options(options[cluster]).List("send_window")...)
		if err == nil && windows.UsesDefaultZone() {
			fmt.Fprintf(w, "note: the send window of %s is in UTC; for the site's own time zone, append Local, as in 'send_window=22:00-06:00 Local'\n", cluster)
		}
	}
}

func countSkipped(r httpapi.SitesChanged) (n int) {
	for _, s := range r.Sites {
		if s.Skipped != "" {
			n++
		}
	}
	return n
}

// printSitesChanged prints one line per site, and then each note once with the sites that it applies to.
func printSitesChanged(c *cli.Call, w io.Writer, change httpapi.SiteChange, r httpapi.SitesChanged, sites []httpapi.Site) {
	byName := map[string]httpapi.Site{}
	for _, s := range sites {
		byName[s.Name] = s
	}
	t := console.NewTable("SITE", "CHANGE")
	changed := 0
	var notes siteNotes
	for _, s := range r.Sites {
		if s.Skipped != "" {
			t.Add(s.Name, "skipped: "+s.Skipped)
			continue
		}
		t.Add(s.Name, describeSiteChange(s))
		for _, note := range overriddenNotes(change, s, byName[s.Name]) {
			notes.add(note, s.Name)
		}
		if !s.Changed {
			continue
		}
		if len(s.Overridden) == 0 || len(rightsDifferences(s.Before, effectiveRights(s))) > 0 {
			changed++
		}
		for _, note := range changeNotes(c, s, byName[s.Name]) {
			notes.add(note, s.Name)
		}
	}
	t.Print(w)
	notes.print(w)
	if count := console.Count(changed, "site", "sites"); r.DryRun {
		fmt.Fprintf(w, "would change %s; nothing was changed\n", count)
	} else if changed > 0 {
		fmt.Fprintf(w, "changed %s; %s shows which have not caught up\n", count, c.Suggest("sites"))
	}
}

// changeNotes returns what else the operator must know about a changed site. site is zero if it has not joined yet.
func changeNotes(c *cli.Call, s httpapi.SiteChanged, site httpapi.Site) (notes []string) {
	gains := len(added(s.Before.Send, s.After.Send))+len(added(s.Before.Collect, s.After.Collect)) > 0
	switch {
	case site.NodeID == "":
		notes = append(notes, "has not joined yet, and catches up when it does")
	case site.Managed == "":
		notes = append(notes, httpapi.NoteNoReport)
	case gains && site.Managed == httpapi.ManagedToken:
		notes = append(notes, httpapi.NoteBaseDir)
	case gains && site.Managed == httpapi.ManagedOff:
		notes = append(notes, httpapi.NoteOptedOut())
	case s.Silent:
		notes = append(notes, "silent, and catches up at its next contact")
	}
	if site.Managed != "" && site.FixedOptions == nil && hasOtherOptions(s.Before, s.After) {
		notes = append(notes, "does not report whether its own configuration wins over an option; check 'bucket-relay spools' there")
	}
	if len(added(s.Before.Collect, s.After.Collect)) > 0 {
		notes = append(notes, "a new inbox can miss the files that are sent before "+c.Suggest("collectors")+" lists it")
	}
	if len(added(s.After.Send, s.Before.Send)) > 0 {
		notes = append(notes, "files that are not sent yet stay in the site's outbox, and keep the site stuck")
	}
	if len(s.RemovedCollectors) > 0 {
		notes = append(notes, "received files stay in the site's inbox; files that still wait for it keep their senders stuck until you add the right again or drop them; "+cli.Suggest("queue", "ls")+" on a sender shows how")
	}
	return notes
}

// rightsDifferences lists the differences between two sets of rights.
func rightsDifferences(before, after httpapi.SiteRights) (parts []string) {
	list := func(verb string, clusters []string) {
		if len(clusters) > 0 {
			parts = append(parts, verb+" "+strings.Join(clusters, ", "))
		}
	}
	list("sends", added(before.Send, after.Send))
	parts = append(parts, describeSendOptions(before, after)...)
	list("collects", added(before.Collect, after.Collect))
	for _, option := range config.InboxOptionNames() {
		list(optionEffects[option], added(clustersWith(option, before.Options), clustersWith(option, after.Options)))
	}
	list("no longer sends", added(after.Send, before.Send))
	stopped := added(after.Collect, before.Collect)
	list("no longer collects", stopped)
	for _, option := range config.InboxOptionNames() {
		list("no longer "+optionEffects[option],
			added(slices.Concat(clustersWith(option, after.Options), stopped), clustersWith(option, before.Options)))
	}
	if after.Subdirectories && !before.Subdirectories {
		parts = append(parts, "includes subdirectories")
	} else if before.Subdirectories && !after.Subdirectories {
		parts = append(parts, "no longer includes subdirectories")
	}
	if lifetime, err := time.ParseDuration(after.Lifetime); err == nil && after.Lifetime != before.Lifetime {
		parts = append(parts, "renews its token, which lasts "+console.Age(lifetime))
	}
	return parts
}

// describeSendOptions lists the changed options of the outboxes that a site keeps.
func describeSendOptions(before, after httpapi.SiteRights) (parts []string) {
	all := config.SendOptions(before.SendOptions).Edited(after.SendOptions)
	for _, cluster := range added(added(after.Send, before.Send), all.Clusters()) {
		changed := config.Options{}
		for name := range all[cluster] {
			if value := after.SendOptions[cluster][name]; value != before.SendOptions[cluster][name] {
				changed[name] = value
			}
		}
		if len(changed) > 0 {
			parts = append(parts, "sends "+cluster+" with "+strings.Join(changed.Words(), ","))
		}
	}
	return parts
}

// added returns the elements of after that before lacks.
func added(before, after []string) []string {
	return slices.DeleteFunc(slices.Clone(after), func(s string) bool { return slices.Contains(before, s) })
}

// optionEffects describes what an inbox does with an option, as a phrase that precedes its cluster.
var optionEffects = map[string]string{
	config.OptionReplace:   "replaces files in",
	config.OptionBySender:  "has a directory for each sender in",
	config.OptionProcessed: "has senders keep unprocessed files for",
	config.OptionWorker:    "acts as a worker for",
	config.OptionResults:   "never renames results in",
}

// clustersWith returns the sorted clusters whose inboxes have an option.
func clustersWith(option string, options config.OptionsByCluster) []string {
	return slices.DeleteFunc(options.Clusters(), func(cluster string) bool { return !slices.Contains(options[cluster], option) })
}
