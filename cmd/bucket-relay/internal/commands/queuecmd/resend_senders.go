package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	parallelSenders = 16
	maxSampleNames  = 5
)

// sender is a node that a resend asks.
type sender struct {
	name    string // "" for the node of the command
	request httpapi.Resend
	found   httpapi.Resent // the result of the dry run
	state   httpapi.Resent // of the resend itself
	err     error
}

// senders has one node, or the sites that match a pattern. A failure ends the command for one node. Among several, it is
// printed, and the others continue.
type senders []*sender

// findSenders resolves --node and --site.
func (o *resendFlags) findSenders(ctx context.Context, c *cli.Call, r httpapi.Resend) (all senders, _ error) {
	if !c.Cmd.Flag("site").Changed || !strings.ContainsAny(*o.node, "*?[") {
		return senders{{name: *o.node, request: r}}, nil
	}
	pattern := strings.ToLower(*o.node)
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, cli.Usage(fmt.Errorf("--site %q: want a name, or a pattern such as 'shop-*'", *o.node))
	}
	list, err := c.Node.Sites(ctx)
	if err != nil {
		return nil, err
	}
	for _, site := range list.Sites {
		matches, _ := path.Match(pattern, strings.ToLower(site.Name))
		hasOutbox := site.Version == "" || slices.ContainsFunc(site.Spools, func(s httpapi.Spool) bool { return s.Kind == httpapi.KindOutbox })
		if matches && hasOutbox && site.WorkerOf == "" && !site.Revoked {
			all = append(all, &sender{name: site.Name, request: r})
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("no site with an outbox matches %q; %s lists the sites", *o.node, c.Suggest("sites"))
	}
	return all, nil
}

// each calls do for the senders that have not failed, and reports each new failure.
func (all senders) each(c *cli.Call, do func(*sender) error) error {
	working := slices.DeleteFunc(slices.Clone(all), func(s *sender) bool { return s.err != nil })
	var group errgroup.Group
	group.SetLimit(parallelSenders)
	for _, s := range working {
		group.Go(func() error {
			s.err = do(s)
			return s.err
		})
	}
	if err := group.Wait(); err == nil || len(all) == 1 {
		return err
	}
	for _, s := range working {
		if s.err != nil {
			fmt.Fprintln(c.Stderr, console.Printable(s.name+": "+s.err.Error()))
		}
	}
	return nil
}

func (all senders) hasFailed() bool {
	return slices.ContainsFunc(all, func(s *sender) bool { return s.err != nil })
}

// describe returns a phrase such as " from 3 sites", or "" for the node of the command.
func (all senders) describe() string {
	selected := slices.DeleteFunc(slices.Clone(all), func(s *sender) bool { return s.found.Files == 0 })
	switch {
	case len(selected) != 1:
		return fmt.Sprintf(" from %d sites", len(selected))
	case selected[0].name == "":
		return ""
	}
	return " from " + console.Printable(selected[0].name)
}

// count asks each sender which files it would send.
func (all senders) count(ctx context.Context, c *cli.Call) (httpapi.Resent, error) {
	err := all.each(c, func(s *sender) (err error) {
		dryRun := s.request
		dryRun.DryRun = true
		s.found, err = c.Node.At(s.name).Resend(ctx, dryRun, nil)
		return err
	})
	return all.sum(func(s *sender) httpapi.Resent { return s.found }), err
}

// resend queues the counted files, and shows the progress.
func (all senders) resend(ctx context.Context, c *cli.Call) (httpapi.Resent, error) {
	files := all.sum(func(s *sender) httpapi.Resent { return s.found }).Files
	stateOf := func(s *sender) httpapi.Resent { return s.state }
	line := console.NewLine(c.Stderr)
	var mu sync.Mutex // guards the states and the line
	show := func(s *sender, state httpapi.Resent) {
		mu.Lock()
		defer mu.Unlock()
		s.state = state
		sum := all.sum(stateOf)
		line.Show(float64(sum.Queued+sum.Failed)/float64(max(files, 1)), func() string {
			return strings.TrimSuffix(fmt.Sprintf("%d of %d files queued; waiting %s", sum.Queued, files, sum.Waiting), "; waiting ")
		})
	}
	err := all.each(c, func(s *sender) error {
		if s.found.Files == 0 {
			return nil
		}
		if s.found.Unarchived == 0 { // an unarchived file that enters the archive from now on would fall outside the counted period
			s.request.Until = s.found.Until
		}
		done, err := c.Node.At(s.name).Resend(ctx, s.request, func(state httpapi.Resent) { show(s, state) })
		done.Problems = done.Problems[min(len(s.found.Problems), len(done.Problems)):] // the dry run has printed the first ones
		mu.Lock()
		defer mu.Unlock()
		s.state = done
		line.Erase()
		for _, problem := range done.Problems {
			fmt.Fprintln(c.Stderr, console.Printable(problem))
		}
		s.state.Problems = slices.Concat(s.found.Problems, done.Problems)
		if err != nil || done.Error != "" {
			cause := cmp.Or(err, errors.New(done.Error))
			return fmt.Errorf("stopped after at least %d of %d files, which stay queued: %w", done.Queued, done.Files, cause)
		}
		return nil
	})
	return all.sum(stateOf), err
}

// sum adds up a state of all senders.
func (all senders) sum(stateOf func(*sender) httpapi.Resent) httpapi.Resent {
	sum := stateOf(all[0])
	for _, s := range all[1:] {
		one := stateOf(s)
		sum.Files += one.Files
		sum.Bytes += one.Bytes
		sum.Queued += one.Queued
		sum.Skipped += one.Skipped
		sum.Shortened += one.Shortened
		sum.Copied += one.Copied
		sum.Unarchived += one.Unarchived
		sum.Approximate += one.Approximate
		sum.Failed += one.Failed
		sum.Ordered = sum.Ordered || one.Ordered
		sum.Done = sum.Done || one.Done
		sum.Waiting = cmp.Or(sum.Waiting, one.Waiting)
		sum.Sample = slices.Concat(sum.Sample, one.Sample)[:min(len(sum.Sample)+len(one.Sample), maxSampleNames)]
		sum.Problems = slices.Concat(sum.Problems, one.Problems)[:min(len(sum.Problems)+len(one.Problems), 2*maxSampleNames)]
	}
	return sum
}
