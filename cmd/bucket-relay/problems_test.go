package main

import (
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
	"github.com/bucket-relay/bucket-relay/spool"
)

// declaredConstants returns the values of the string constants of one type in a directory, by name.
func declaredConstants(t *testing.T, dir, typeName string) map[string]string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*.go")) // the pattern is valid
	found := map[string]string{}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.ValueSpec); ok && fmt.Sprint(spec.Type) == typeName && len(spec.Values) == 1 {
				if value, ok := spec.Values[0].(*ast.BasicLit); ok {
					found[spec.Names[0].Name], _ = strconv.Unquote(value.Value)
				}
			}
			return true
		})
	}
	if len(found) < 5 {
		t.Fatalf("%s declares only %v", dir, found)
	}
	return found
}

// A code that is neither a warning nor ever stuck reaches no webhook and no exit code, so it must say why.
func TestCodeWithoutAnAlarmStatesWhy(t *testing.T) {
	t.Parallel()
	stuck := regexp.MustCompile(`(?:Stuck|WithCode)\((?:spool\.)?(Code\w+)`)
	canBeStuck := map[string]bool{}
	for _, tree := range []string{"../../node", "../../spool"} {
		err := filepath.WalkDir(tree, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			for _, m := range stuck.FindAllSubmatch(source, -1) {
				canBeStuck[string(m[1])] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, code := range declaredConstants(t, "../../spool", "Code") {
		if policy := spool.Code(code).Policy(); !canBeStuck[name] && !policy.Waiting.IsAlarm() && policy.Why == "" {
			t.Errorf("%s never raises an alarm; make it a warning, or state why not in spool/code.go", name)
		}
	}
}

// Each code is tried as waiting and as stuck. The kinds of subjects take turns, and each kind also gets every severity.
func TestEveryProblemReachesEveryConsumer(t *testing.T) {
	tier.Quick(t, "No silent failure")
	t.Parallel()
	var kinds []health.Kind
	for _, kind := range declaredConstants(t, "../../node/health", "Kind") {
		kinds = append(kinds, health.Kind(kind))
	}
	slices.Sort(kinds)
	var all []health.Issue
	add := func(kind health.Kind, code spool.Code) {
		for _, c := range []spool.Condition{spool.Waiting(code, "", "act"), spool.Stuck(code, "", "act")} {
			c.Reason = fmt.Sprintf("reason %d.", len(all))
			all = append(all, health.Subject{Kind: kind, Name: "x"}.Issue(c.Reason, c))
		}
	}
	for i, code := range slices.Sorted(maps.Values(declaredConstants(t, "../../spool", "Code"))) {
		add(kinds[i%len(kinds)], spool.Code(code))
	}
	for _, kind := range kinds {
		for _, code := range []spool.Code{spool.CodeSetting, spool.CodeDisk, spool.CodeHistory} {
			add(kind, code)
		}
	}

	posted, logged := postedAndLogged(t, &problemParts{issues: all})
	parts := &problemParts{}
	member := parts.serve(t)
	for _, issue := range all {
		parts.set(issue)
		want := spool.SeverityCritical
		if issue.Status == spool.StatusWaiting {
			want = issue.Code.Policy().Waiting
		}
		name := fmt.Sprintf("%s %s %s", issue.Kind, issue.Status, issue.Code)
		member.wantShown(t, name, issue, want)
		if !strings.Contains(logged, issue.Reason) {
			t.Errorf("%s is not in the log", name)
		}
		if event, isPosted := posted[issue.Reason]; isPosted != want.IsAlarm() || (isPosted && event.ID != issue.ID("n1")) {
			t.Errorf("%s has the severity %s, but the webhook got %+v", name, want, event)
		}
	}
}

func TestProblemsOfSitesReachEveryConsumerOfAMember(t *testing.T) {
	t.Parallel()
	soon := new(time.Now().Add(time.Hour))
	for name, c := range map[string]struct {
		site   httpapi.Site
		code   spool.Code
		reason string
		want   spool.Severity
	}{
		"silent":           {httpapi.Site{Status: "waiting", Code: spool.CodeSilent, Reason: "no contact", Silent: true}, spool.CodeSilent, "no contact", spool.SeverityNotice},
		"its own warning":  {httpapi.Site{Status: "waiting", Code: spool.CodeRetained, Reason: "half"}, spool.CodeRetained, "half", spool.SeverityNotice},
		"stuck":            {httpapi.Site{Status: "stuck", Code: spool.CodeDisk, Reason: "full"}, spool.CodeDisk, "full", spool.SeverityCritical},
		"token that ends":  {httpapi.Site{TokenExpires: soon, Verified: true}, spool.CodeTokenExpiry, "does not renew itself", spool.SeverityWarning},
		"token that lasts": {site: httpapi.Site{TokenExpires: soon, Rights: &httpapi.SiteRights{Renews: true}}},
	} {
		c.site.Name, c.site.NodeID = "shop", "id"
		member := (&problemParts{sites: []httpapi.Site{c.site}}).serve(t)
		if st := member.reporter.Status(); st.Status != httpapi.StatusOK || !st.Ready {
			t.Errorf("%s: the member's own status is %+v", name, st)
		}
		if c.want != "" {
			member.wantShown(t, name, health.Subject{Kind: health.KindSite}.Issue("", spool.Waiting(c.code, c.reason, "")), c.want)
		} else if list := member.reporter.Problems().Problems; len(list) > 0 {
			t.Errorf("%s: got %+v", name, list)
		}
	}
}

// problemMember serves the real status routes and metrics of a member whose parts are fakes.
type problemMember struct {
	fakeNode
	parts    *problemParts
	reporter *status.Reporter
	metrics  http.Handler
}

// wantShown checks the commands, the metrics and the page for the member's only problem.
func (m *problemMember) wantShown(t *testing.T, name string, issue health.Issue, want spool.Severity) {
	t.Helper()
	exitCode := map[spool.Severity]int{spool.SeverityWarning: 1, spool.SeverityCritical: 2}[want]
	if got := m.runAt(t, "status", "--check"); got.code != exitCode || !strings.Contains(got.out, issue.Reason) {
		t.Errorf("%s: status --check: got %+v, want the exit code %d", name, got, exitCode)
	}
	if got := m.runAt(t, "status"); got.code != 0 || strings.Count(got.out, issue.Reason) != 1 {
		t.Errorf("%s: status: got %+v", name, got)
	}
	isUnhealthy := want.IsAlarm() && (issue.Kind == health.KindMember || issue.Kind == health.KindNetwork)
	if got := m.runAt(t, "health"); (got.code == 1) != isUnhealthy || strings.Count(got.out, issue.Reason) != 1 || !strings.Contains(got.out, string(want)+": ") {
		t.Errorf("%s: health: got %+v", name, got)
	}
	if series := fmt.Sprintf("relay_problems{code=%q,kind=%q,severity=%q} 1", issue.Code, issue.Kind, want); !strings.Contains(bodyOf(m.metrics, "/metrics"), series) {
		t.Errorf("%s: the metrics lack %s", name, series)
	}
	var view page.View
	if err := json.Unmarshal([]byte(bodyOf(page.New(page.Config{Network: m}), "/page/network.json")), &view); err != nil {
		t.Fatal(err)
	}
	if rows := view.Problems.Rows; len(rows) != 1 || !strings.Contains(rows[0].Reason, issue.Reason) || rows[0].Title == "" {
		t.Errorf("%s: the page has %+v", name, rows)
	}
	if !m.reporter.Status().Ready {
		t.Errorf("%s: the member is not ready", name)
	}
}

func bodyOf(h http.Handler, path string) string {
	response := httptest.NewRecorder()
	h.ServeHTTP(response, httptest.NewRequestWithContext(context.Background(), http.MethodGet, path, nil))
	return response.Body.String()
}

// Survey implements page.Network. It reads the member as another member would.
func (m *problemMember) Survey(ctx context.Context) []page.NodeReport {
	c, err := httpapi.NewClient(m.url)
	if err != nil {
		return nil
	}
	defer c.Close()
	report, err := page.QueryWithActivity(ctx, c)
	if err != nil {
		report.Error = err.Error()
	}
	return []page.NodeReport{report}
}

func (*problemMember) Clusters(context.Context) (httpapi.Clusters, error) {
	return httpapi.Clusters{}, nil
}
func (m *problemMember) Sites() []httpapi.Site { return m.parts.sites }
func (*problemMember) QuerySite(context.Context, string) (page.NodeReport, error) {
	return page.NodeReport{}, httpapi.ErrNotFound
}

// postedAndLogged runs a leader's sampler, log and webhook for a simulated minute. It returns the events by reason.
func postedAndLogged(t *testing.T, parts *problemParts) (posted map[string]notify.Event, logged string) {
	posted = map[string]notify.Event{}
	simnet.Test(t, func(t *testing.T) {
		hook := simnet.Serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			var m notify.Message
			if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
				t.Error(err)
			}
			for _, e := range m.Events {
				posted[e.Reason] = e
			}
		}))
		var log strings.Builder
		samples := parts.newReporter().Sampler()
		notifier := notify.New(notify.Config{Node: "n1", Machine: simnet.Machine(t), DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
		notifier.Configure([]config.Webhook{{URL: config.Secret(hook.URL)}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() { samples.Loop(ctx) })
		wg.Go(func() { notifier.Loop(ctx, samples) })
		wg.Go(func() { samples.Follow(ctx, status.NewLog(slog.New(slog.NewTextHandler(&log, nil))).Observe) })
		wg.Wait()
		logged = log.String()
	})
	return posted, logged
}
