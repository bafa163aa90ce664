package sending

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestCommandsForUnclaimedFilesAreComplete(t *testing.T) {
	t.Parallel()
	steps := unclaimedSteps{"out", "/srv/my files", false, fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"c": {Collectors: []fsm.Collector{{ID: "a"}}}}}, "c", nil}
	for why, want := range map[intake.Reason]string{
		{Code: intake.CodeDirectory}:                              "`bucket-relay add --config /etc/relay.yaml --send 'c=/srv/my files' --subdirectories`",
		{Code: intake.CodeUnclaimable, Rejected: true}:            "`sudo bucket-relay grant ",
		intake.Unreadable(fs.ErrPermission):                       "`sudo bucket-relay grant " + userdb.OwnName() + " '/srv/my files'`",
		{Code: intake.CodeNameEncoding, Remedy: "convert"}:        "`convmv -r -f latin1 -t utf8 --notest '/srv/my files'/*`",
		intake.UnreadableDir:                                      " --user OWNER`",
		intake.NoRule:                                             "`bucket-relay route --config /etc/relay.yaml -- '-a b'`",
		{Code: intake.CodeDraining, Cluster: "c", Remedy: "wait"}: "`bucket-relay drain a --undo`",
	} {
		c := steps.describe(map[intake.Reason]intake.Count{why: {N: 1, Sample: "-a b"}})[0].Condition
		if got := c.At(message.Place{Node: "n1", Member: true, ConfigFile: "/etc/relay.yaml"}).Remedy; !strings.Contains(got, want) {
			t.Errorf("got %q, want %s in it", got, want)
		}
	}
}

func TestCommandOmitsAFileNameThatCouldLeaveItsQuotes(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"a`$(b)`", "a'$(b)'", `a\b`, "a\tb", "caf\xe9"} {
		if got := routeCommand(name).String(); got != "`bucket-relay route NAME`" {
			t.Errorf("%q: got %s", name, got)
		}
	}
}

func TestRemedyEndsADirectoryThatHasACommaWithASlash(t *testing.T) {
	t.Parallel()
	steps := unclaimedSteps{path: "/srv/a,b", cluster: "c"}
	got := steps.describe(map[intake.Reason]intake.Count{{Code: intake.CodeDirectory}: {N: 1}})[0].Condition
	if !strings.Contains(got.Remedy, "c=/srv/a,b/") {
		t.Errorf("got %q", got.Remedy)
	}
}

func TestNoRemedyChangesACopiedDirectory(t *testing.T) {
	t.Parallel()
	changes := regexp.MustCompile(`\b(move|rename|replace|convmv|grant)\b`)
	for _, cluster := range []fsm.ClusterName{"", "c"} {
		for _, code := range []intake.Code{
			intake.CodeDirectory, intake.CodeDenied, intake.CodeNameEncoding, intake.CodeNotRegular, intake.CodeInvalidName,
		} {
			steps := unclaimedSteps{path: "/data", isCopied: true, cluster: cluster}
			got := steps.describe(map[intake.Reason]intake.Count{{Code: code, Remedy: "move them"}: {N: 1}})[0].Condition.Remedy
			if changes.MatchString(got) || !strings.Contains(got, "`exclude`") {
				t.Errorf("%s: got %q", code, got)
			}
		}
	}
	if !(config.Uploader{Exclude: []string{"caf?"}}).Selection().Excludes("caf\xe9", false) {
		t.Error("the suggested pattern does not match an invalid name")
	}
}

func TestReasonFromBeforeTheTableIsNoFault(t *testing.T) {
	t.Parallel()
	unknown := intake.Reason{Kind: intake.UnknownCluster, Cluster: "videos", Text: "cluster videos is unknown", Remedy: "correct its name"}
	files := map[intake.Reason]intake.Count{unknown: {N: 1}}
	if c := (unclaimedSteps{}).describe(files)[0].Condition; c.Status != spool.StatusStuck {
		t.Errorf("without the cluster: %+v", c)
	}
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"videos": {Name: "videos"}}}
	if c := (unclaimedSteps{table: table}).describe(files)[0].Condition; c.Status != spool.StatusWaiting || strings.Contains(c.Reason, "unknown") {
		t.Errorf("with the cluster: %+v", c)
	}
}
