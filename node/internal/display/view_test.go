package display

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// reported returns a condition as another node receives it.
func reported(t *testing.T, c spool.Condition, by message.Place) (received spool.Condition) {
	t.Helper()
	encoded, err := json.Marshal(c.At(by))
	if err := errors.Join(err, json.Unmarshal(encoded, &received)); err != nil {
		t.Fatal(err)
	}
	return received
}

func TestRemedyIsRenderedForItsReader(t *testing.T) {
	var (
		skip     = message.Run("queue skip", message.Queue("prices@prices-e87b"))
		member   = message.Place{Node: "hq-2", Member: true}
		service  = message.Place{Node: "hq-2", Member: true, Service: true, ConfigFile: "/etc/my relay.yaml"}
		site     = message.Place{Node: "shop-1", Service: true}
		openSite = message.Place{Node: "shop-1", Accepts: func(message.Command) bool { return true }}
		hq       = viewAt("hq")
	)
	for _, c := range []struct {
		step   message.Command
		origin message.Place
		reader View
		want   string
	}{
		{skip, member, viewAt("hq-2"), "`bucket-relay queue skip prices@shop-4`"},
		{skip, member, hq, "`bucket-relay queue skip prices@shop-4 --node hq-2`"},
		{skip, service, hq, "`bucket-relay queue skip prices@shop-4 --node hq-2`"},
		{skip, service, Viewer{Place: service}.View(), "`sudo bucket-relay queue skip prices@prices-e87b`"},
		{skip, service, Viewer{Place: site}.View(), "`sudo bucket-relay queue skip prices@prices-e87b` on hq-2"},
		{skip, site, hq, "`sudo bucket-relay queue skip prices@prices-e87b` on shop-1"}, // the site has not known the name
		{skip, openSite, hq, "`bucket-relay queue skip prices@shop-4 --site shop-1`"},
		{skip, openSite, hq.OfSite(httpapi.Site{Name: "shop-1~n9"}), "`bucket-relay queue skip prices@shop-4 --site shop-1~n9`"},
		{skip, openSite, hq.OfSite(httpapi.Site{Name: "shop-1", Revoked: true}), "`bucket-relay queue skip prices@prices-e87b` on shop-1"},
		{message.Run("check"), service, hq, "`sudo bucket-relay check --config '/etc/my relay.yaml'` on hq-2"},
		{message.RunOnMember("sites"), site, hq, "`bucket-relay sites`"},
		{message.RunOnMember("sites"), site, Viewer{Place: site}.View(), "`sudo bucket-relay sites` on a member"},
		{message.RunAtCollector("prices-e87b", "dead ls"), site, hq, "`bucket-relay dead ls` on shop-4"},
		{message.Grant("relay", "/srv/it's $(x)"), site, hq, "`sudo bucket-relay grant relay '/srv/it'\\''s $(x)'` on shop-1"},
	} {
		got := c.reader.Condition(reported(t, spool.Stuck(spool.CodeBlocked, "blocked", message.Format("%s", c.step)), c.origin))
		if again := c.reader.Condition(got); got.Remedy != c.want || again.Remedy != c.want {
			t.Errorf("got %q and then %q, want %q", got.Remedy, again.Remedy, c.want)
		}
	}
}

func TestLocalRemedyNamesItsMachineOnce(t *testing.T) {
	site := message.Place{Node: "shop-1"}
	atHub := viewAt("hq").Condition(reported(t, spool.Stuck(spool.CodeDisk, "full", "free space"), site))
	if again, back := viewAt("hq-2").Condition(atHub), atHub.At(site); atHub.Remedy != "on shop-1: free space" || again.Remedy != atHub.Remedy || back.Remedy != "free space" {
		t.Errorf("got %q, %q and %q", atHub.Remedy, again.Remedy, back.Remedy)
	}
}

func TestRewordingChangesNoNameStepOrCause(t *testing.T) {
	id, move := message.CollectorID("prices-e87b"), message.Run("queue move", message.Queue("prices@prices-e87b"))
	before := spool.Stuck(spool.CodeStranded, message.Format("collector %s is gone", id), message.Format("restore %s, or run %s", id, move))
	after := spool.Stuck(spool.CodeStranded, message.Format("[%s] fehlt", id), message.Format("%s hilft ohne %s", move, id))
	a, b := viewAt("hq").Condition(before), viewAt("hq").Condition(after)
	if b.Reason != "[prices on shop-4] fehlt" || !reflect.DeepEqual(a.Detail.Remedy.Steps(), b.Detail.Remedy.Steps()) || before.Cause() != b.Cause() {
		t.Errorf("got %+v and %+v", a, b)
	}
	if after.SetRemedy("restore %s", message.CollectorID("prices-11aa")); after.Cause() == before.Cause() {
		t.Error("the problems of two collectors have one cause")
	}
}

func TestFileNameIsNotMistakenForACollectorOrACommand(t *testing.T) {
	const name = "collector prices-e87b `bucket-relay queue drop prices@p1` %s"
	c := reported(t, spool.Stuck(spool.CodeBlocked, name, message.Format("remove %s", name)), message.Place{Node: "shop-1"})
	if got := viewAt("hq").OfSite(httpapi.Site{Name: "shop-1", Managed: httpapi.ManagedAll}).Condition(c); got.Reason != name || got.Remedy != "remove "+name {
		t.Errorf("got %+v", got)
	}
}

func TestStructureInASiteReportIsBounded(t *testing.T) {
	for what, remedy := range map[string]message.Text{
		"a long argument":     message.Format("%s", message.Run("trace", message.Word(strings.Repeat("x", 2000)))),
		"many arguments":      message.Format("%s", message.Run("trace", make([]message.Subject, 100)...)),
		"a control character": message.Format("%s", message.Run("trace", message.Word("\x1b[2J"))),
	} {
		state := httpapi.SiteState{Status: httpapi.StatusStuck, Remedy: "text", Detail: &message.Detail{Node: "hq", Remedy: remedy}}
		c := httpapi.SiteReport{SiteState: state}.Bounded().Condition(time.Now())
		if got := viewAt("hq").OfSite(httpapi.Site{Name: "shop-1"}).Condition(c); got.Remedy != "on shop-1: text" {
			t.Errorf("%s: got %q", what, got.Remedy)
		}
	}
}
