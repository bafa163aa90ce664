package work

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

const lastingSettings = `
uploaders: [ { spool: out, nexthop: [ { match: '', cluster: done } ] } ]
collectors: [ { cluster: first, spool: in, address: 0.0.0.0 } ]
`

// newLastingMachine serves the inbox of a member with each.
func newLastingMachine(member *member) *machine {
	f := member.farm
	m := &machine{farm: f, host: member.host, dir: member.dir, member: member, faults: make(chan fault)}
	var supervising sync.WaitGroup
	supervising.Go(func() { m.serveLoop(f.t.Context()) })
	f.t.Cleanup(supervising.Wait)
	return m
}

func (m *machine) serveLoop(ctx context.Context) {
	for ctx.Err() == nil {
		p := m.process.Load()
		if p == nil {
			p = m.startEach()
		}
		select {
		case fault := <-m.faults:
			m.sufferAsMember(ctx, p, fault)
		case <-p.ended:
			m.farm.errorf("each on %s has ended by itself", m.host)
			return
		case <-ctx.Done():
		}
	}
	if p := m.process.Load(); p != nil {
		m.killEach(p)
	}
}

func (m *machine) startEach() *process {
	p := &process{ended: make(chan struct{}), isLasting: true}
	p.worker = &worker{cfg: Config{Invitation: setup.Invitation{Send: []string{"done"}}}}
	cfg := m.eachConfig(p)
	cfg.Inbox = filepath.Join(m.dir, "in")
	cfg.Out = filepath.Join(m.dir, "out")
	cfg.Subdirectories = false
	var stop, kill context.Context
	stop, p.stop = context.WithCancel(context.Background())
	kill, p.kill = context.WithCancel(context.Background())
	m.process.Store(p)
	go func() {
		defer close(p.ended)
		if err := each.Run(stop, kill, cfg); !p.isKilled.Load() {
			m.farm.wantNoError(err)
		}
	}()
	return p
}

func (m *machine) killEach(p *process) {
	p.isKilled.Store(true)
	p.kill()
	m.stopEach(p)
}

func (m *machine) stopEach(p *process) {
	p.isStopping.Store(true)
	p.stop()
	<-p.ended
	p.kill()
	m.process.Store(nil)
}

// sufferAsMember returns when the fault is over.
func (m *machine) sufferAsMember(ctx context.Context, p *process, fault fault) {
	f := m.farm
	switch fault.kind {
	case resumes, isReplaced:
		defer f.beginOutage(m.host, fmt.Sprint(fault.kind, " for ", fault.lasts), outageDown)()
		f.kill(m.host, m.dir, func() {
			m.killEach(p)
			m.member.stop()
		})
		if fault.kind == isReplaced { // the member keeps its identity
			for _, spool := range []string{"in", "out"} {
				m.removeAll(spool)
				f.wantNoError(os.Mkdir(filepath.Join(m.dir, spool), 0o700))
			}
		}
		await.Sleep(ctx, fault.lasts)
		f.reconnect(m.host)
		m.member.start()
	case getsSIGTERM:
		f.logf("each on %s %s", m.host, fault.kind)
		m.stopEach(p)
		await.Sleep(ctx, fault.lasts)
	default:
		m.suffer(ctx, p, fault)
	}
}

func TestReturningWorkerDeletesTheDeadLetterOfARecalledJob(t *testing.T) {
	t.Parallel()
	for name, takes := range map[string]time.Duration{"failed before": 3 * time.Second, "fails afterwards": 2*lease + time.Minute} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				f := newMixedFarm(t, 1, 2, 0)
				time.Sleep(10 * time.Second) // each starts
				j := f.submit(invalid, takes)
				f.awaitRun(0).faults <- fault{isCutOff, 2 * lease}
				f.awaitOutcomes(2*lease + takes)
				f.remove(j)
				f.awaitAllOK(3 * time.Minute)
			})
		})
	}
}

func TestFailedJobOutlastsTheInboxOfItsWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newMixedFarm(t, 1, 2, 0)
		time.Sleep(10 * time.Second) // each starts
		j := f.submit(invalid, 3*time.Second)
		m := f.awaitRun(0)
		f.awaitOutcomes(time.Minute)
		failed := f.listFailed()
		m.faults <- fault{isReplaced, 5 * time.Second}
		time.Sleep(3 * time.Minute)
		f.hub.restart(true, time.Second)
		f.wantStillFailed(failed)
		f.update(func() {
			if len(f.runs) != 1 {
				t.Errorf("the failed job has had %d runs, want 1", len(f.runs))
			}
		})
		f.retry(j)
		f.awaitOutcomes(time.Minute)
		f.awaitAllOK(3 * time.Minute)
	})
}
