package display

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// sent returns the problem for a text as another node receives it.
func sent(t *testing.T, text message.Text, by message.Place) *httpapi.Problem {
	t.Helper()
	p := httpapi.AdminProblem(message.Errorf("%w: %s", httpapi.ErrUnavailable, text))
	p.Render(Viewer{Place: by}.View())
	body, err := p.MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	return httpapi.ReadProblem(p.Status, nil, body)
}

func TestErrorIsRenderedForItsReader(t *testing.T) {
	var (
		hq, list = viewAt("hq"), message.Format("see %s", message.Run("dead ls"))
		fromSite = hq.OfSite(httpapi.Site{Name: "shop-1"})
		site     = message.Place{Node: "shop-1", Accepts: func(message.Command) bool { return true }}
	)
	for _, c := range []struct {
		text   message.Text
		origin message.Place
		reader View
		want   string
	}{
		{list, message.Place{Node: "hq", Member: true, Service: true}, Viewer{Place: message.Place{Node: "hq", Member: true, Service: true}}.View(), "see `sudo bucket-relay dead ls`"},
		{list, message.Place{Node: "hq-2", Member: true}, hq.Of("hq-2"), "see `bucket-relay dead ls --node hq-2`"},
		{list, site, fromSite, "see `bucket-relay dead ls --site shop-1`"},
		{message.Format("see %s", message.Run("spools")), site, fromSite, "see `bucket-relay spools` on shop-1"},
		{message.Format("run %s", message.RunOnMember("sites")), site, fromSite, "run `bucket-relay sites`"},
		{message.Format("queue %s of %s", message.Queue("prices@p1"), message.ThisNode()), site, fromSite, "queue prices on shop-2 of shop-1"},
		// A site cannot pass for a member.
		{message.Format("see %s", message.Run("spools")), message.Place{Node: "hq", Member: true, Service: true}, fromSite, "see `bucket-relay spools` on shop-1"},
		// A sentence without a structure stays as it is.
		{message.Of("`bucket-relay spools` and `bucket-relay queue ls` show the names"), site, fromSite, "`bucket-relay spools` and `bucket-relay queue ls` show the names"},
	} {
		p := sent(t, c.text, c.origin)
		p.Render(c.reader)
		got := p.Detail
		if p.Render(View{viewer: c.reader.viewer}); got != c.want || p.Detail != c.want {
			t.Errorf("got %q and then %q, want %q", got, p.Detail, c.want)
		}
	}
}

func TestWarningIsRenderedForItsReader(t *testing.T) {
	var st httpapi.Status
	st.Warn(message.Of("only words"))
	st.Warn(message.Format("run %s", message.Run("reload")))
	viewAt("hq-2").Status(&st)
	viewAt("hq").Of("hq-2").Status(&st)
	if got := strings.Join(st.Warnings, "; "); got != "only words; run `bucket-relay reload` on hq-2" || len(st.Structures) != 1 {
		t.Errorf("got %q with %v", got, st.Structures)
	}
}

func TestStructureInTheErrorOfASiteIsBounded(t *testing.T) {
	for what, text := range map[string]message.Text{
		"far more than the sentence": message.Format("%s", message.Run("trace", message.Word(strings.Repeat("x", 200)))),
		"many arguments":             message.Format("%s", message.Run("trace", make([]message.Subject, 100)...)),
		"a control character":        message.Format("%s", message.Run("trace", message.Word("\x1b[2J"))),
	} {
		const sentence = "a sentence of ordinary length"
		done := httpapi.DeadChanged{Errors: map[string]string{"1": sentence}, Structures: httpapi.Structures{sentence: {Node: "hq", Reason: text}}}
		if done.Render(viewAt("hq").OfSite(httpapi.Site{Name: "shop-1"})); done.Errors["1"] != sentence || done.Structures != nil {
			t.Errorf("%s: got %+v", what, done)
		}
	}
}
