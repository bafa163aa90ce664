package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// event is a line of go test -json; see go doc test2json.
type event struct {
	Action     string
	Package    string
	Test       string
	Output     string
	Elapsed    float64 // seconds
	Key, Value string  // of an attribute
}

// readEvents calls handle for each line of r. A line that is not an event, such as an error of the go
// command, becomes output without a package.
func readEvents(r io.Reader, handle func(line []byte, e event)) error {
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		if len(line) > 0 {
			var e event
			if json.Unmarshal(line, &e) != nil {
				e = event{Action: "output", Output: string(line)}
			}
			handle(line, e)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// result is what one pass found out about a top-level test and its subtests.
type result struct {
	tier    tier.Name
	sampled bool              // the test or a subtest ran in its reduced form
	failed  bool              // the test or a subtest failed
	ended   bool              // false if the test binary died first
	first   string            // the first line of the first message of a test or subtest that failed
	seconds float64           // without the time of parallel subtests
	passed  map[string]bool   // by the full name of the test or subtest
	skipped map[string]string // the reason, by full name
}

// passResults holds the results of one pass.
type passResults struct {
	tests    map[testID]*result
	packages map[string]float64 // seconds
	okLines  []string           // go test's line for each package that passed
	message  map[testID]string  // the last message of each running test or subtest
	first    map[testID]string  // the first message of each running test or subtest, with its position
}

func newPassResults() *passResults {
	return &passResults{tests: map[testID]*result{}, packages: map[string]float64{}, message: map[testID]string{}, first: map[testID]string{}}
}

var (
	// framing matches the lines that package testing adds to a test's output.
	framing = regexp.MustCompile(`^(=== (RUN|PAUSE|CONT|NAME|ATTR) | *--- (PASS|SKIP): )`)
	// position matches the start of a message from t.Log or t.Skip.
	position = regexp.MustCompile(`^ +\S+\.go:\d+: `)
)

func (p *passResults) add(e event) {
	if e.Test == "" {
		if e.Action == "pass" || e.Action == "fail" {
			p.packages[e.Package] += e.Elapsed // several commands may share a package
		} else if strings.HasPrefix(e.Output, "ok  \t") {
			p.okLines = append(p.okLines, e.Output)
		}
		return
	}
	top, _, isSubtest := strings.Cut(e.Test, "/")
	id := testID{e.Package, top}
	running := testID{e.Package, e.Test}
	if p.tests[id] == nil {
		p.tests[id] = &result{tier: tier.StandardTier, passed: map[string]bool{}, skipped: map[string]string{}}
	}
	res := p.tests[id]
	switch e.Action {
	case "attr":
		res.sampled = res.sampled || e.Key == tier.SampledKey
		if e.Key == tier.TierKey && res.tier != tier.MeasuredTier { // one measured subtest needs the whole machine
			res.tier = tier.Name(e.Value)
		}
	case "output":
		if start := position.FindString(e.Output); start != "" {
			p.message[running] = strings.TrimSpace(e.Output[len(start):])
			p.first[running] = cmp.Or(p.first[running], strings.TrimSpace(e.Output))
		}
	case "pass", "fail", "skip":
		res.passed[e.Test] = e.Action == "pass"
		res.failed = res.failed || e.Action == "fail"
		if e.Action == "fail" {
			res.first = cmp.Or(res.first, p.first[running])
		}
		if e.Action == "skip" {
			res.skipped[e.Test] = p.message[running]
		}
		res.ended = res.ended || !isSubtest
		res.seconds = max(res.seconds, e.Elapsed)
		delete(p.message, running)
		delete(p.first, running)
	}
}

// record holds the saved results of all passes that have run.
type record struct {
	passes map[pass]*passResults
}

func resultsFile(dir string, p pass) string { return filepath.Join(dir, string(p)+".json") }

func loadRecord(dir string) (*record, error) {
	rec := &record{passes: map[pass]*passResults{}}
	for _, p := range allPasses {
		f, err := os.Open(resultsFile(dir, p))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		results := newPassResults()
		err = readEvents(f, func(_ []byte, e event) { results.add(e) })
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		rec.passes[p] = results
	}
	if len(rec.passes) == 0 {
		return nil, fmt.Errorf("%s has no results; run make test-standard first", dir)
	}
	return rec, nil
}

// errNoStandardPass is returned by a step that must know what the standard pass has skipped or sampled.
var errNoStandardPass = errors.New("there are no results of the standard pass; run make test-standard first")

// resultsOf returns the results of a test, in the order of the passes. The race passes do not count,
// because they run only samples.
func (rec *record) resultsOf(id testID) (all []*result) {
	for _, p := range allPasses {
		if results := rec.passes[p]; !p.detectsRaces() && results != nil && results.tests[id] != nil {
			all = append(all, results.tests[id])
		}
	}
	return all
}

// tierOf returns the tier that a test has declared. A quick test counts as standard.
func (rec *record) tierOf(t sourceTest) tier.Name {
	switch t.constraint {
	case rootBuild:
		return tier.RootTier
	case wineBuild:
		return tier.WineTier
	case sharesBuild:
		return tier.SharesTier
	}
	if standard := rec.passes[standardPass]; standard != nil && standard.tests[t.testID] != nil {
		return standard.tests[t.testID].tier
	}
	return tier.StandardTier
}
