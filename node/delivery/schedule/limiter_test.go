package schedule

import (
	"math/rand/v2"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// pipe models a link. It returns how long a full batch takes when n requests are in flight.
type pipe func(n int) time.Duration

// newPipe returns a pipe with a minimum delay per request and a maximum number of requests per second.
func newPipe(delay time.Duration, perSecond float64) pipe {
	return func(n int) time.Duration {
		return max(delay, time.Duration(float64(n)/perSecond*float64(time.Second)))
	}
}

// goodput returns the requests completed per second when n are in flight.
func (p pipe) goodput(n int) float64 { return float64(n) / p(n).Seconds() }

// limiterRun runs a limiter against a pipe with an endless backlog.
type limiterRun struct {
	l     limiter
	now   time.Time
	rand  *rand.Rand
	noise float64 // standard deviation of a request's duration, relative to its mean
	done  int     // requests
	spent time.Duration
	many  int // requests that ran at the higher limit
}

func newLimiterRun(noise float64) *limiterRun {
	return &limiterRun{l: newLimiter(baseRequests, 30), now: time.Unix(0, 0), rand: rand.New(rand.NewPCG(1, 2)), noise: noise}
}

// run completes n requests, evenly spaced in time.
func (s *limiterRun) run(p pipe, n int) {
	s.done, s.spent, s.many = 0, 0, 0
	for range n {
		limit := s.l.limit
		took := time.Duration(float64(p(limit)) * max(0.2, 1+s.noise*s.rand.NormFloat64()))
		s.now = s.now.Add(took / time.Duration(limit))
		s.done, s.spent = s.done+1, s.spent+took/time.Duration(limit)
		if limit == s.l.many {
			s.many++
		}
		s.l.record(s.now, sample{era: s.l.era, took: took, files: MaxBatchFiles, bytes: MaxBatchFiles << 10, full: true, inFlight: limit})
	}
}

// share returns the goodput of the last run relative to that of the better limit.
func (s *limiterRun) share(p pipe) float64 {
	return float64(s.done) / s.spent.Seconds() / max(p.goodput(s.l.few), p.goodput(s.l.many))
}

func TestLimiterKeepsTheLimitWithMoreGoodput(t *testing.T) {
	for name, c := range map[string]struct {
		pipe  pipe
		least float64 // least and most bound the share of requests at the higher limit
		most  float64
	}{
		"disk":                            {newPipe(100*time.Millisecond, 40), 0, 0},
		"slow disk":                       {newPipe(time.Second, 2), 0, 0.4},
		"slow disk, worse with many":      {func(n int) time.Duration { return time.Duration(n*n) * 100 * time.Millisecond }, 0, 0.4},
		"slow connections on a wide link": {newPipe(3*time.Second, 1000), 0.9, 1},
	} {
		for _, noise := range []float64{0, 0.1} {
			s := newLimiterRun(noise)
			s.run(c.pipe, 300)
			s.run(c.pipe, 3000)
			many := float64(s.many) / float64(s.done)
			if share := s.share(c.pipe); name != "slow disk, worse with many" && share < 0.9 || many < c.least || many > c.most {
				t.Errorf("%s, noise %.1f: %.2f of the best goodput, %.2f of the requests at the higher limit", name, noise, share, many)
			}
		}
	}
}

func TestLimiterAdaptsToAChangedLink(t *testing.T) {
	s := newLimiterRun(0.1)
	for i, p := range []pipe{newPipe(3*time.Second, 1000), newPipe(100*time.Millisecond, 20), newPipe(3*time.Second, 1000)} {
		s.run(p, 2500)
		s.run(p, 1000)
		if share := s.share(p); share < 0.85 {
			t.Errorf("change %d: %.2f of the best goodput", i, share)
		}
	}
}

func TestLimiterFallsBackToFewRequests(t *testing.T) {
	lossy := newPipe(3*time.Second, 1000)
	for name, end := range map[string]func(s *limiterRun){
		"when requests fail": func(s *limiterRun) { s.l.fallBack(s.l.era) },
		"when there is little to send": func(s *limiterRun) {
			for range 2 * s.l.many {
				s.now = s.now.Add(20 * time.Millisecond)
				s.l.record(s.now, sample{era: s.l.era, took: 20 * time.Millisecond, files: 3, inFlight: 1})
			}
		},
	} {
		s := newLimiterRun(0)
		s.run(lossy, 300)
		if s.l.limit != s.l.many {
			t.Fatalf("limit %d, want %d first", s.l.limit, s.l.many)
		}
		if end(s); s.l.limit != baseRequests {
			t.Errorf("%s: limit %d", name, s.l.limit)
		}
	}
}

func TestLimiterStaysWithinItsBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newLimiter(baseRequests, rapid.IntRange(1, 1000).Draw(t, "most"))
		now := time.Unix(0, 0)
		for range rapid.IntRange(0, 400).Draw(t, "requests") {
			now = now.Add(time.Duration(rapid.Int64Range(0, int64(time.Second)).Draw(t, "pause")))
			era := l.era - rapid.IntRange(0, 1).Draw(t, "old")
			if rapid.IntRange(0, 20).Draw(t, "outcome") == 0 {
				l.fallBack(era)
			} else {
				l.record(now, sample{
					era: era, took: time.Duration(rapid.Int64Range(0, int64(time.Minute)).Draw(t, "took")),
					files: rapid.IntRange(0, 256).Draw(t, "files"), bytes: rapid.Int64Range(0, 1<<40).Draw(t, "bytes"),
					full: rapid.Bool().Draw(t, "full"), inFlight: rapid.IntRange(1, l.many).Draw(t, "in flight"),
				})
			}
			if l.limit != l.few && l.limit != l.many || l.few > baseRequests {
				t.Fatalf("limit %d, want %d or %d", l.limit, l.few, l.many)
			}
		}
	})
}
