package status

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Outboxes is the sending role. See [sending.Outboxes].
type Outboxes interface {
	Statuses() []sending.Status
	Blocked() string
	Pauses() []httpapi.Pause
	Configuration() []config.Uploader
}

// Inboxes is the receiving role. See [receiving.Inboxes].
type Inboxes interface {
	Statuses() []receiving.Status
	Blocked() string
	Listening() (paths []string)
	ListenErr(path string) error
}

// Access is the node's access control. See access.Control.
type Access interface {
	InsecureWarning() string
	LocalRejections() uint64
	Guard() *keyring.Guard
	Fault() spool.Condition
}

// Tunnels reports how senders reach the node. See site.Tunnels.
type Tunnels interface {
	Statuses() []httpapi.TunnelStatus
	Condition() spool.Condition
	InboxCondition(id fsm.CollectorID, contacted time.Time) spool.Condition
}

// Source is any other part that detects problems. Issues must not wait for a disk or a peer.
type Source interface {
	Issues() []health.Issue
}

// Expectations are the files that must arrive. See expect.Monitor.
type Expectations interface {
	Report(st *httpapi.Status, since func(health.Issue) health.Issue) []health.Issue
}

// Config configures a Reporter. All fields but History, HistoryErr, Expectations, Webhooks and Sources are required.
type Config struct {
	Name, NodeID string
	DataDir      string
	IsClient     bool // the node is a client node
	UsesToken    bool // the node has a token instead of the network key
	State        *State
	Network      Network
	Collectors   Collectors
	Departure    Departure
	Access       Access
	Outboxes     Outboxes
	Inboxes      Inboxes
	Tunnels      Tunnels
	Webhooks     Source // see notify.Notifier
	Sources      []Source
	Expectations Expectations
	History      *history.Log
	HistoryErr   error // why the history could not be opened
	Viewer       display.Viewer
}

// Reporter computes the status of a node, for its Sampler and for the admin API. Each method reads the
// node's parts again, so that a request sees the effect of a command that has just returned. Safe for
// concurrent use.
type Reporter struct {
	cfg     Config
	node    health.Subject
	sampler *Sampler
	nights  nights
}

// NewReporter returns a Reporter.
func NewReporter(cfg Config) *Reporter {
	r := &Reporter{cfg: cfg, node: health.Subject{Kind: health.KindNode, Name: cfg.Name}}
	r.nights.started = time.Now()
	r.sampler = NewSampler(r.snapshot)
	return r
}

// Sampler returns the sampler of the node.
func (r *Reporter) Sampler() *Sampler { return r.sampler }

// Status returns the response to GET /v1/status.
func (r *Reporter) Status() httpapi.Status {
	st, _ := r.status(r.cfg.Viewer.View(), r.readRoles())
	return st
}

// Blocked returns why the node cannot receive or send files, or "" if it can do both. Neither a stale
// table nor a failing remote collector makes the node blocked.
func (r *Reporter) Blocked() string {
	if phase := r.cfg.State.Phase(); phase != Running {
		return string(phase)
	}
	if r.cfg.Departure.Leaving() || r.cfg.Departure.HasLeft() {
		return "leaving the network"
	}
	if reason := cmp.Or(r.cfg.Inboxes.Blocked(), r.cfg.Outboxes.Blocked()); reason != "" {
		return reason
	}
	listening := r.cfg.Inboxes.Listening()
	for _, reg := range r.cfg.Collectors.Registrations() {
		if !slices.Contains(listening, reg.Spool) { // it has no port yet
			return fmt.Sprintf("inbox %s: %s", reg.ID, cmp.Or(reg.Reason, "not listening yet"))
		}
	}
	if table, _ := r.cfg.Network.Table(); len(table.Clusters) == 0 && len(r.cfg.Outboxes.Configuration()) > 0 {
		if st := r.Status(); !st.Ready {
			return "no table yet: " + st.Reason
		}
	}
	return ""
}

// WithoutLeader describes what the node still does while its network has no leader. It returns nil
// for a node without outboxes and inboxes.
func (r *Reporter) WithoutLeader() []string {
	if len(r.cfg.Outboxes.Configuration())+len(r.cfg.Inboxes.Listening()) == 0 {
		return nil
	}
	if reason := r.Blocked(); reason != "" {
		return []string{"this node cannot relay files: " + reason}
	}
	return []string{"this node continues to receive and send files, using the last known table"}
}

// roles has the statuses of the outboxes and inboxes, and the phase that the node had before they were read.
type roles struct {
	phase    Phase
	outboxes []sending.Status
	inboxes  []receiving.Status
}

// readRoles reads the phase first. A start that ends meanwhile would otherwise look ready without its outboxes.
func (r *Reporter) readRoles() roles {
	phase := r.cfg.State.Phase()
	return roles{phase: phase, outboxes: r.cfg.Outboxes.Statuses(), inboxes: r.inboxStatuses()}
}

// snapshot reads each part of the node once.
func (r *Reporter) snapshot() Snapshot {
	now := r.readRoles()
	s := r.read(now)
	s.Spools = r.spools(now)
	s.View.Spools(s.Spools)
	s.bytes = readByteCounters(now.outboxes, now.inboxes)
	r.nights.observe(s.Sites, r.cfg.State.Config().AllowedSilence())
	return s
}

// read returns a snapshot without its spools. It adds the notices and the advice that do not affect this node's status.
func (r *Reporter) read(now roles) Snapshot {
	view := r.cfg.Viewer.View()
	sites := r.cfg.Network.Sites()
	st, issues := r.status(view, now)
	issues = slices.Concat(issues, r.briefAbsences(), r.clusterIssues(now.outboxes, sites),
		r.pauseIssues(st.Pauses), setAsideIssues(now.inboxes))
	if !r.cfg.IsClient {
		issues = slices.Concat(issues, r.tableIssues(now.outboxes), r.invitationIssues(now.outboxes, sites), r.awaitedIssues())
	}
	return Snapshot{Status: st, Sites: sites, Issues: issues, View: view}
}

// status returns the status and the issues that it summarizes. The order of the issues decides which of
// several equally severe ones the status shows. Readiness depends only on this node, and not on the issues.
func (r *Reporter) status(view display.View, now roles) (httpapi.Status, []health.Issue) {
	outboxes, inboxes := now.outboxes, now.inboxes
	st := r.basicStatus()
	network := r.cfg.Network.Status(&st)
	phase := cmp.Or(r.cfg.State.Phase(), now.phase)
	st.Reason = cmp.Or(string(phase), network.Reason)

	issues := r.tunnelIssues(&st, !network.OK())
	for _, s := range outboxes {
		issues = append(issues, r.outboxIssues(s)...)
	}
	for _, s := range inboxes {
		issues = append(issues, s.Issues...)
		if s.State != "" {
			st.Reason = cmp.Or(st.Reason, view.Text(message.Format("inbox %s: %s", message.Inbox(s.Collector.ID), s.State)))
		}
	}
	if i := slices.IndexFunc(outboxes, func(s sending.Status) bool { return s.IsUnready }); i >= 0 {
		st.Reason = cmp.Or(st.Reason, outboxes[i].Issues[0].ForNode().Reason)
	}
	if phase != Running {
		issues = append(issues, r.node.Issue(string(phase), spool.Waiting(spool.CodeNotReady, string(phase), "wait; if this persists, the log shows the last completed step")))
	} else if !network.OK() {
		issues = append(issues, r.networkIssue(r.networkSubject(st), network))
	}
	for _, reg := range r.cfg.Collectors.Registrations() {
		if !reg.OK() {
			issue := r.registrationIssue(reg, network.OK())
			st.Reason = cmp.Or(st.Reason, view.Text(issue.ReasonText()))
			issues = append(issues, issue)
		}
	}
	issues = append(r.withNetworkFault(issues), r.cfg.State.issues(r.node, r.cfg.DataDir)...)
	issues = slices.Concat(issues, r.webhookIssues(&st), r.memberIssues(), r.accessIssues(), r.historyIssues(), noteIssues(outboxes, inboxes))
	if r.cfg.Expectations != nil {
		issues = append(issues, r.cfg.Expectations.Report(&st, r.sampler.withSince)...)
	}
	for _, source := range r.cfg.Sources {
		issues = append(issues, source.Issues()...)
	}
	if r.cfg.IsClient { // the members learn only the status of a site, and not its list
		issues = append(issues, r.tableIssues(outboxes)...)
	}
	issues = append(issues, r.warningIssues(st)...)
	st.Ready = st.Reason == ""
	r.summarize(view, &st, issues)
	for i, p := range st.Pauses {
		st.Pauses[i].CollectorName = p.CollectorNameIn(view.Names())
	}
	return st, issues
}

// webhookIssues returns the issues of failing webhooks, and counts them in the status.
func (r *Reporter) webhookIssues(st *httpapi.Status) []health.Issue {
	if r.cfg.Webhooks == nil {
		return nil
	}
	issues := r.cfg.Webhooks.Issues()
	st.FailingWebhooks = len(issues)
	return issues
}

// basicStatus returns the fields of the status that depend neither on the network nor on a spool.
func (r *Reporter) basicStatus() httpapi.Status {
	st := httpapi.Status{NodeID: r.cfg.NodeID, Name: r.cfg.Name, Pauses: r.cfg.Outboxes.Pauses(), MissedEvents: r.cfg.History.Missed()}
	r.cfg.State.fill(&st)
	st.LocalRejections = r.cfg.Access.LocalRejections()
	st.Insecure = r.cfg.Access.InsecureWarning() != ""
	if guard := r.cfg.Access.Guard(); guard != nil {
		setListeners(&st, guard)
	}
	return st
}

// setListeners adds the unencrypted requests and the HTTPS certificate to a node's status.
func setListeners(st *httpapi.Status, guard *keyring.Guard) {
	total, clients := guard.Plain()
	st.PlainRequests = &total
	if ring := guard.Ring(); ring != nil {
		st.Keys = ring.Names()
	}
	for _, c := range clients {
		st.PlainClients = append(st.PlainClients, httpapi.PlainClient{Address: c.Address, Requests: c.Requests, Last: c.Last.UTC()})
	}
	if own := guard.Certificate(); own != nil {
		st.HTTPS = &httpapi.Certificate{Names: config.CertificateNames(own.Leaf), Expires: own.Leaf.NotAfter.UTC()}
	}
}

func (r *Reporter) worst(issues []health.Issue) health.Issue {
	return r.sampler.withSince(health.Worst(issues))
}

// Handlers returns the handlers of the admin API for the node's status.
func (r *Reporter) Handlers() admin.Handlers {
	return admin.Handlers{
		"GET /readyz":    serveReady(r.Status, r.Blocked),
		"GET /v1/status": r.serveStatus,
		"GET /v1/queues": r.serveQueues,
	}
}

// serveReady responds 200 if the node is working and its network has a leader, and otherwise 503 with
// the reason. With ?noleader, named as in rqlite, no leader is required.
func serveReady(status func() httpapi.Status, blocked func() string) admin.Handler {
	return func(w http.ResponseWriter, r *admin.Request) error {
		st := status()
		if r.URL.Query().Has("noleader") {
			st.Reason = blocked()
			st.Ready = st.Reason == ""
		}
		if !st.Ready {
			if r.Authorize(httpapi.RightRead, "") != nil {
				st.Reason = "not ready; send a token with the scope read to see the reason" // the reason names collectors, directories and other nodes
			}
			return admin.WriteText(w, http.StatusServiceUnavailable, st.Reason)
		}
		return admin.WriteText(w, http.StatusOK, "ready")
	}
}

func (r *Reporter) serveStatus(w http.ResponseWriter, _ *admin.Request) error {
	return admin.WriteJSON(w, r.Status())
}

func (r *Reporter) serveQueues(w http.ResponseWriter, _ *admin.Request) error {
	now := time.Now().UTC()
	return admin.WriteJSON(w, httpapi.QueueList{Queues: append([]httpapi.Queue{}, r.Queues().Queues...), Time: now})
}
