package setupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// networkTimeout limits the wait for a node that has no contact with its network, as after a restart.
const networkTimeout = 30 * time.Second

// permitSites lets sites collect from the change's outboxes and send to its inboxes. It returns the sites whose
// rights change.
func permitSites(ctx context.Context, node *httpapi.Client, change *setup.Change, sites []string, dryRun bool) (names []string, _ error) {
	if len(sites) == 0 {
		return nil, nil
	} else if node == nil {
		return nil, errors.New("the node must be running")
	}
	rights := httpapi.SiteChange{Sites: sites, DryRun: dryRun}
	for _, o := range change.Outboxes {
		rights.Collect = append(rights.Collect, o.Cluster)
	}
	for _, o := range change.Inboxes {
		rights.Send = append(rights.Send, o.Cluster)
	}
	var backoff retry.Backoff
	for end := time.Now().Add(networkTimeout); time.Now().Before(end); time.Sleep(backoff.Next(retry.Poll)) {
		if status, err := node.Status(ctx); err != nil || status.Ready || status.Leader != "" {
			break
		}
	}
	result, err := node.SetSites(ctx, rights)
	for _, site := range result.Sites {
		if site.Skipped != "" {
			return nil, fmt.Errorf("%s: %s", site.Name, site.Skipped)
		} else if site.Changed {
			names = append(names, site.Name)
		}
	}
	return names, err
}

// otherEnd holds what a node knows about the machines that exchange files with it. A stopped node knows nothing.
type otherEnd struct {
	change   *setup.Change
	clusters map[string]httpapi.Cluster
	names    map[string]string // of the members and sites, by node id
	sites    []httpapi.Site    // that have rights
	chosen   []string          // the values of --site
	inboxes  []httpapi.Spool   // queried only if a copied directory gains the option tree
}

// findOtherEnd queries the node, which may be nil.
func findOtherEnd(ctx context.Context, node *httpapi.Client, change *setup.Change, chosen []string) otherEnd {
	e := otherEnd{change: change, chosen: chosen, names: map[string]string{}}
	if node != nil {
		e.query(ctx, node)
	}
	return e
}

// allSteps returns the commands that other machines need before files pass through the change's directories.
func (e otherEnd) allSteps() (steps []nextStep) {
	for _, o := range e.change.Outboxes {
		steps = append(steps, e.steps(o, "--send", "--collect", e.receivers(o.Cluster))...)
	}
	for _, o := range e.change.Inboxes {
		if o.GainsResults && !e.change.Lacks(keyring.ScopeCollect+o.Cluster) {
			steps = append(steps, e.workerSteps(o)...)
			continue
		}
		steps = append(steps, e.steps(o, "--collect", "--send", e.senders(o.Cluster))...)
	}
	return slices.Compact(steps)
}

// workerSteps is steps for an inbox of results. Its senders are workers, which need no change.
func (e otherEnd) workerSteps(o setup.Opened) []nextStep {
	if !o.IsNew {
		return nil
	}
	invite := []string{"invite", "NAME", "--work", "CLUSTER", "--send", o.Cluster}
	if e.change.IsSite() {
		return []nextStep{{"On a member, invite the workers for the jobs of a cluster", remoteCommand(e.change, invite...)}}
	}
	return []nextStep{{"Invite the workers for the jobs of a cluster", localCommand(e.change, invite...)}}
}

// query ignores errors, which only make the steps less specific.
func (e *otherEnd) query(ctx context.Context, node *httpapi.Client) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	table, _ := node.Clusters(ctx, 0, 0)
	e.clusters = table.Clusters
	if e.change.IsSite() {
		return
	}
	members, _ := node.Members(ctx)
	for _, m := range members.Members {
		e.names[m.NodeID] = m.Name
	}
	list, _ := node.Sites(ctx)
	for _, site := range list.Sites {
		e.names[site.NodeID] = site.Name
		if site.Rights != nil && !site.Revoked {
			e.sites = append(e.sites, site)
		}
	}
	for name, cluster := range e.clusters {
		e.clusters[name] = cluster.WithNodeNames(e.names)
	}
	if slices.ContainsFunc(e.change.Outboxes, func(o setup.Opened) bool { return o.GainsTree }) {
		e.inboxes = queryInboxes(ctx, node)
	}
}

// receivers returns the nodes that have an inbox for a cluster.
func (e otherEnd) receivers(cluster string) (names []string) {
	for _, c := range e.clusters[cluster].Collectors {
		names = append(names, cmp.Or(c.NodeName, c.Address))
	}
	if slices.ContainsFunc(e.change.Inboxes, func(o setup.Opened) bool { return o.Cluster == cluster }) {
		names = append(names, e.change.Config.Name)
	}
	return names
}

// senders returns the nodes that are known to send to a cluster.
func (e otherEnd) senders(cluster string) (names []string) {
	for _, site := range e.sites {
		if slices.Contains(site.Rights.Send, cluster) {
			names = append(names, site.Name)
		}
	}
	if slices.ContainsFunc(e.change.Outboxes, func(o setup.Opened) bool { return o.Cluster == cluster }) {
		names = append(names, e.change.Config.Name)
	}
	return names
}

// steps returns the commands for one directory. own is its flag, other is the flag of the other end, and peers has
// the nodes that already are the other end.
func (e otherEnd) steps(o setup.Opened, own, other string, peers []string) []nextStep {
	if own == "--collect" && o.IsNew && !o.AsksSubdirectories {
		o.Subdirectories = o.GainsResults // the default is no reason to empty an outbox's subdirectories
	}
	if !o.GainsTree {
		return e.basicSteps(o, own, other, peers)
	}
	o.Subdirectories = false        // tree includes them
	o.IsNew = o.IsNew && o.IsCopied // the other end of an inbox needs no outbox
	steps := e.basicSteps(o, own, other, peers)
	if o.IsCopied && e.isTreeAccepted(o.Cluster) {
		return steps
	}
	return append(steps, e.treeStep(o, slices.Concat(peers, e.chosenSites())))
}

// basicSteps is steps without the option tree.
func (e otherEnd) basicSteps(o setup.Opened, own, other string, peers []string) []nextStep {
	add := []string{"add", other, o.Cluster}
	kind := map[string]string{"--send": "an outbox", "--collect": "an inbox"}[other]
	if o.Subdirectories {
		add = append(add, "--subdirectories")
	}
	choice := " (" + o.Cluster + "=DIRECTORY chooses its place)"
	peers = append(peers, e.chosenSites()...)
	token := e.change.Token()
	lacksRight := e.change.Lacks(strings.TrimPrefix(own, "--") + ":" + o.Cluster)
	switch {
	case lacksRight && token.Holder == "":
		return []nextStep{{"On a member, create a token with this scope and the node's other scopes", remoteCommand(e.change, "token", "new", own, o.Cluster)}}
	case lacksRight:
		return []nextStep{
			{"On a member, permit this site and add " + kind + choice, remoteCommand(e.change, append(add, "--site", token.Holder)...)},
			{"Or, if the other end exists already, only permit this site", remoteCommand(e.change, "sites", "set", token.Holder, own, o.Cluster)},
		}
	case len(peers) == 0 && o.IsNew && len(e.sites) > 0:
		site, purpose := e.sites[0].Name, "Give the site "
		if len(e.sites) > 1 {
			purpose = "Give a site such as "
		}
		return []nextStep{
			{purpose + site + " the right and " + kind, localCommand(e.change, "sites", "set", site, other, o.Cluster)},
			e.stepOn([]string{site}, "To change that directory, run on "+site+choice, add),
		}
	case len(peers) == 0 && o.IsNew:
		return []nextStep{{"On the other machine, unless it has " + kind + " already" + choice, remoteCommand(e.change, add...)}}
	case o.Subdirectories && (o.IsNew || !o.HadSubdirectories):
		purpose := "On " + listNodes(peers) + ", unless it has subdirectories already"
		if other == "--send" { // a node does not know whether another node moves or copies
			purpose += " (for a copied directory, use --copy instead of --send)"
		}
		return []nextStep{e.stepOn(peers, purpose, add)}
	}
	return nil
}

// stepOn returns a step for other nodes. The command has the form of Windows if all of them run it.
func (e otherEnd) stepOn(nodes []string, purpose string, args []string) nextStep {
	isWindows := func(name string) bool {
		return slices.ContainsFunc(e.sites, func(s httpapi.Site) bool { return s.Name == name && s.Windows })
	}
	switch others := slices.DeleteFunc(slices.Clone(nodes), isWindows); len(others) {
	case len(nodes):
		return nextStep{purpose, remoteCommand(e.change, args...)}
	case 0:
		return nextStep{purpose + ", as administrator", commandFor(message.Windows, args)}
	}
	return nextStep{purpose + "; on Windows, as administrator and without sudo", remoteCommand(e.change, args...)}
}

// chosenSites returns the names of the sites that --site gives the rights of the other end.
func (e otherEnd) chosenSites() (names []string) {
	for _, pattern := range e.chosen {
		before := len(names)
		for _, site := range e.sites {
			if matches, _ := path.Match(pattern, site.Name); matches { // the member has checked the pattern
				names = append(names, site.Name)
			}
		}
		if len(names) == before { // the site has not joined yet
			names = append(names, pattern)
		}
	}
	return names
}

func listNodes(names []string) string {
	switch names = slices.Compact(slices.Sorted(slices.Values(names))); {
	case len(names) == 0:
		return "the other machine"
	case len(names) == 1:
		return names[0]
	}
	return "each of " + joinNodes(names)
}

// joinNodes lists the first few of some names in order, and counts the others.
func joinNodes(names []string) string {
	const shown = 3
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// closingSteps returns the commands that end the rights and the queues of closed directories.
func closingSteps(change *setup.Change, running []httpapi.Spool) (steps []nextStep) {
	token := change.Token()
	rightsLeft := len(token.Scopes)
	withdraw := func(verb string, o setup.Opened) {
		cluster := o.Cluster
		meanwhile := ""
		if base := change.Next.Managed.BaseDir; base != "" {
			meanwhile = "; until then, the site has a directory for " + cluster + " in " + base
		}
		step := nextStep{
			"On a member, withdraw the site's right" + meanwhile,
			remoteCommand(change, "sites", "set", token.Holder, "--no-"+verb, cluster),
		}
		if slices.Contains(steps, step) { // the cluster had several directories
			return
		}
		rightsLeft--
		if rightsLeft > 0 {
			steps = append(steps, step)
		} else if rightsLeft == 0 { // a member does not withdraw a site's last right
			if o.IsCopied {
				verb = "copy"
			}
			add := cli.CommandLine("add", "--"+verb, cluster+"=DIRECTORY") + configArgument(setup.Plan{ConfigFile: change.Config.File})
			steps = append(steps, nextStep{"Choose another directory" + meanwhile, add},
				nextStep{"Or, if this machine is no longer needed, lock it out on a member", remoteCommand(change, "sites", "revoke", token.Holder)})
		}
	}
	isUsed := map[string]bool{}
	for _, u := range change.Next.ListedUploaders() {
		for _, cluster := range u.Nexthop.Clusters() {
			isUsed[keyring.ScopeSend+string(cluster)] = true
		}
	}
	for _, col := range change.Next.ListedCollectors() {
		isUsed[keyring.ScopeCollect+string(col.Cluster)] = true
	}
	isSpare := func(scope string) bool {
		return token.Holder != "" && slices.Contains(token.Scopes, scope) && !isUsed[scope]
	}
	for _, o := range change.Outboxes {
		if isSpare(keyring.ScopeSend + o.Cluster) {
			withdraw("send", o)
		}
	}
	const queued = "Senders queue files for the closed inbox until you run"
	for _, o := range change.Inboxes {
		collector := o.Cluster + "@" + change.Config.Name
		i := slices.IndexFunc(running, func(s httpapi.Spool) bool { return s.Path == o.Path })
		if i >= 0 && isUsed[keyring.ScopeCollect+o.Cluster] {
			collector = running[i].Name
		}
		switch {
		case isSpare(keyring.ScopeCollect + o.Cluster):
			withdraw("collect", o)
		case change.Config.Kind() == config.KindMember:
			steps = append(steps, nextStep{queued, localCommand(change, "collectors", "rm", collector)})
		case change.IsSite() && (token.ID == "" || token.MayCollect(o.Cluster)):
			steps = append(steps, nextStep{queued + " on a member", remoteCommand(change, "collectors", "rm", collector)})
		}
	}
	return steps
}

// remoteCommand returns a command for a Unix machine, which is presumably installed like this machine. For a site on
// Windows, that is a member with a service.
func remoteCommand(change *setup.Change, args ...string) string {
	command := commandFor(message.Unix, args)
	if change.Owner != nil || userdb.StartedBySudo() || message.ThisSystem.IsWindows() {
		return "sudo " + command
	}
	return command
}

func commandFor(system message.System, args []string) string {
	command := "bucket-relay"
	for _, arg := range args {
		command += " " + system.Quote(arg)
	}
	return command
}

// localCommand returns a command for the member of this machine.
func localCommand(change *setup.Change, args ...string) string {
	if address := change.LocalAddress(); address != cli.DefaultAddr {
		args = append(args, "--addr", address)
	}
	command := remoteCommand(change, args...)
	if dir := change.Config.DataDir; change.Config.Security.KeyFile != "" && dir != config.DefaultDataDir(os.Getenv, os.Geteuid()) {
		command = strings.Replace(command, "bucket-relay", "BUCKET_RELAY_DATA_DIR="+config.ShellWord(dir)+" bucket-relay", 1)
	}
	return command
}

// queryInboxes returns the inboxes that a node can list quickly.
func queryInboxes(ctx context.Context, node *httpapi.Client) []httpapi.Spool {
	return slices.DeleteFunc(querySpools(ctx, node), func(s httpapi.Spool) bool { return s.Inbox == nil })
}

// querySpools returns the spools that a node can list quickly. A site knows only its own spools.
func querySpools(ctx context.Context, node *httpapi.Client) []httpapi.Spool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	all, _ := node.SpoolsOfAll(ctx) // an error only makes the advice less specific
	var spools []httpapi.Spool
	for _, n := range all.Nodes {
		spools = append(spools, n.Spools...)
	}
	return spools
}

// copiesTree reports whether a directory with the option tree is known to be copied to a cluster.
func copiesTree(spools []httpapi.Spool, cluster string) bool {
	return slices.ContainsFunc(spools, func(s httpapi.Spool) bool {
		return s.Copy != nil && slices.Contains(s.Clusters, cluster) && slices.Contains(s.Options, "tree")
	})
}

// countTrees counts the inboxes of a cluster that are known to have the option tree.
func countTrees(spools []httpapi.Spool, cluster string) (n int) {
	for _, s := range spools {
		if s.Inbox != nil && s.Inbox.Cluster == cluster && slices.Contains(s.Options, "tree") {
			n++
		}
	}
	return n
}

// isTreeAccepted reports whether all inboxes of a cluster are known to have the option tree. That is unknown
// if --site names sites, whose inboxes may not exist yet.
func (e otherEnd) isTreeAccepted(cluster string) bool {
	trees := countTrees(e.inboxes, cluster)
	return trees > 0 && trees == len(e.clusters[cluster].Collectors) && len(e.chosen) == 0
}

// treeStep returns the command that gives the other end of a directory the option tree.
func (e otherEnd) treeStep(o setup.Opened, peers []string) nextStep {
	add := []string{"add", "--copy", o.Cluster + "=DIRECTORY,tree"}
	if o.IsCopied {
		add = []string{"add", "--collect", o.Cluster + ",tree"}
	}
	return e.stepOn(peers, "On "+listNodes(peers)+", unless it has the option tree already", add)
}
