package connectorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// eachJob describes the service of each. An inbox has at most one. cfg holds the values of the flags.
func eachJob(ctx context.Context, cfg *each.Config, to *destinationFlags) job {
	watch := each.Watch{Inbox: cfg.Inbox}
	return job{
		identity: []string{canonicalDir(cfg.Inbox)},
		url:      to.url,
		server:   &to.serverFlags,
		nameHint: cmp.Or(accountOf(to.url), filepath.Base(strings.TrimSuffix(canonicalDir(cfg.Inbox), "/in"))),
		identify: byArguments(NewEach, func(flags *pflag.FlagSet) []string { return []string{canonicalDir(flags.Arg(0))} }),
		isWorking: func() bool {
			activity, _ := watch.Activity() // the check reports an unusable inbox
			return !activity.Started.IsZero()
		},
		complete: func(p *instance.Plan) (string, []string, error) { return completeEach(p, cfg) },
		afterStop: func() (notes []string) {
			if _, err := each.Retire(cfg.Inbox); err != nil {
				notes = append(notes, "the node still counts the inbox's files as waiting: "+err.Error())
			}
			return append(notes, journalNotes(cfg.Inbox)...)
		},
	}
}

// stopEach carries out --stop. An inbox without a service needs neither systemd nor root.
func stopEach(ctx context.Context, c *cli.Call, inbox string, s *serviceFlags, j job) error {
	hasSystemd := errNoService == nil && service.HasTemplate(ctx, "each")
	if hasSystemd {
		all, err := instance.List("each") // run explains an error
		if _, isInstalled := j.find(ctx, all); isInstalled || err != nil {
			return s.run(ctx, c, j)
		}
	}
	wasExpected, err := each.Retire(inbox)
	switch {
	case err != nil:
		return err
	case wasExpected:
		return cli.Show(c, serviceResult{Action: "stopped", Inbox: inbox, Notes: journalNotes(inbox)}, nil, printServiceResult)
	case hasSystemd:
		return s.run(ctx, c, j) // it lists the services that exist
	}
	return fmt.Errorf("'each' does not serve %s, so there is nothing to stop", inbox)
}

// journalNotes names the files that stay in the journal of an inbox.
func journalNotes(inbox string) []string {
	watch := each.Watch{Inbox: inbox}
	counts, _ := watch.Count() // the node reports an unreadable journal
	if counts.Waiting+counts.Dead == 0 {
		return nil
	}
	files := console.Count(counts.Waiting+counts.Dead, "waiting or failed file", "waiting or failed files")
	return []string{fmt.Sprintf("%s/.relay/each keeps %s; see %s", inbox, files, cli.Suggest("spools"))}
}

func completeEach(p *instance.Plan, cfg *each.Config) (inbox string, command []string, err error) {
	inbox, err = openInbox(p, cfg)
	if err != nil {
		return "", nil, err
	}
	if node, err := setup.Inspect(setup.ServiceConfig, nil); err == nil { // each needs no node
		notes, err := checkInbox(node.Config, inbox, cfg.Ordered)
		if err != nil {
			return "", nil, err
		}
		p.Notes = append(p.Notes, notes...)
	}
	if cfg.Grace > each.DefaultGrace {
		p.Settings.Grace = cfg.Grace
	}
	p.NoteGrace(cfg.Grace)
	p.Journals = []string{filepath.Join(inbox, ".relay", "each")}
	if cfg.Out != "" {
		cfg.Out, err = openOut(p, cfg)
		if err != nil {
			return "", nil, err
		}
	}
	if len(cfg.Command) == 0 {
		return inbox, nil, nil
	}
	command, err = p.OpenCommand(cfg.Command)
	return inbox, append([]string{"--"}, command...), err
}

// openInbox opens the inbox of each. With --share, the service can wait for an inbox that its sandbox will show.
func openInbox(p *instance.Plan, cfg *each.Config) (string, error) {
	inbox := canonicalDir(cfg.Inbox)
	if cfg.Share && !config.Exists(inbox) && strings.HasPrefix(inbox, setup.ServiceDir+"/") {
		p.Notes = append(p.Notes, "the service waits for "+inbox+"; make that directory an inbox with --collect CLUSTER="+config.ShellWord(inbox))
		return inbox, nil
	}
	return openSpool(p, cfg.Inbox, "--collect")
}

// openOut opens the directory of --out. On a share, root may be unable to reach it, and cannot change its owners.
func openOut(p *instance.Plan, cfg *each.Config) (string, error) {
	out, err := filepath.Abs(cfg.Out)
	if err != nil {
		return "", err
	}
	nearest, on := mount.Nearest(out)
	switch {
	case !on.IsLocal():
		_, err := p.Open(nearest)
		return out, err
	case cfg.Share:
		return "", fmt.Errorf("%s is not on a mounted share, so the service cannot be checked; mount the share, and repeat the command", out)
	}
	p.Journals = append(p.Journals, filepath.Join(out, ".each"))
	return openSpool(p, cfg.Out, "--send")
}

// checkInbox compares the directory of each with the node's configuration, and returns notes for the operator.
func checkInbox(node config.Config, dir string, isOrdered bool) (notes []string, _ error) {
	resolved := config.Resolve(dir)
	isSame := map[string]bool{}
	for _, d := range node.Directories() {
		isSame[d.Path] = d.Resolved == resolved
	}
	for _, col := range node.Collectors {
		if !isSame[col.Spool] {
			continue
		}
		if isOrdered && !col.Numbered {
			return nil, fmt.Errorf("--ordered needs a numbered inbox; first run %s", cli.Suggest("add", "--collect", string(col.Cluster)+"="+col.Spool+",numbered"))
		}
		return nil, nil
	}
	if slices.ContainsFunc(node.Uploaders, func(u config.Uploader) bool { return isSame[u.Dir()] }) {
		return nil, fmt.Errorf("the node sends the files of %s, and each would remove them; name one of the inboxes that %s lists", dir, cli.Suggest("spools"))
	}
	return []string{fmt.Sprintf("%s is not an inbox in %s, so that node reports no failures of this service", dir, node.File)}, nil
}

// ownService returns the commands for the packaged unit that runs this process, if there is one.
func ownService() each.Service {
	unit := os.Getenv(service.UnitVariable)
	if unit == "" {
		return each.Service{}
	}
	return each.Service{LogCommand: logCommand(unit), RestartCommand: "sudo systemctl restart " + config.ShellWord(unit)}
}

// job describes the service of fetch. A source has at most one for each outbox.
func (o *fetchFlags) job(ctx context.Context, c *cli.Call) job {
	address := c.Args[0]
	return job{
		identity: identifyFetch(c.Cmd.Flags()),
		url:      address,
		server:   &o.server,
		identify: byArguments(NewFetch, identifyFetch),
		nameHint: accountOf(address),
		isWorking: func() bool {
			all, _ := fetch.Fetchers(o.cfg.Out) // the check reports an unusable outbox
			return slices.ContainsFunc(all, func(f fetch.Fetcher) bool { return f.IsRunning && f.Source == o.location(address) })
		},
		complete: func(p *instance.Plan) (_ string, _ []string, err error) {
			o.cfg.Out, err = openSpool(p, o.cfg.Out, "--send")
			return address, nil, err
		},
		afterStop: func() []string {
			location := o.location(address)
			if err := fetch.Retire(o.cfg.Out, location); err != nil {
				return []string{fmt.Sprintf("the fetcher is not retired (%v); if %s lists it, run the command shown there", err, cli.Suggest("spools"))}
			}
			_ = reportDeadLetters(ctx, c, o.cfg.Out, location) // the node reports them too
			return nil
		},
	}
}

// accountOf returns the user of an SFTP URL or the bucket of an S3 URL, or else "".
func accountOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return cmp.Or(u.User.Username(), u.Hostname())
}

// location returns the name under which an outbox knows a source. It needs no credentials.
func (o *fetchFlags) location(address string) string {
	if location, err := sftp.Location(address); err == nil {
		return location
	}
	source, err := o.server.openSource(address)
	if err != nil {
		return address
	}
	defer func() { _ = source.Close() }() // it has no connection
	return source.Location()
}

func identifyFetch(flags *pflag.FlagSet) []string {
	source, err := sftp.Location(flags.Arg(0))
	if err != nil {
		source = strings.TrimSuffix(flags.Arg(0), "/") + "/"
	}
	identity := []string{source, "--out", canonicalDir(flags.Lookup("out").Value.String())}
	if endpoint := flags.Lookup("endpoint").Value.String(); endpoint != "" {
		identity = append(identity, "--endpoint", strings.TrimSuffix(endpoint, "/"))
	}
	return identity
}

// openSpool opens an inbox or outbox for the service. addFlag is the flag of the command add that creates it.
func openSpool(p *instance.Plan, dir, addFlag string) (string, error) {
	path, err := p.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s does not exist; correct the path, or create it with %s", dir, cli.Suggest("add", addFlag, "CLUSTER="+canonicalDir(dir)))
	}
	return path, err
}

func canonicalDir(dir string) string {
	if resolved, err := setup.ResolveDir(dir); err == nil {
		return resolved
	}
	return filepath.Clean(dir)
}
