package httpapi

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestBoundJSONShortensOnlyLists(t *testing.T) {
	for text, want := range map[string]string{
		`[1,2]`:                          `[1,2]`,
		`[1,2,3,4]`:                      `[1,2]`,
		`{"a":[null,null,null],"b":1}`:   `{"a":[null,null],"b":1}`,
		`{"a":1,"b":2,"c":3}`:            `{"a":1,"b":2,"c":3}`,
		`[[1,2,3],[4],[5,{"a":[]}],"]"]`: `[[1,2],[4]]`,
		`["a,b,c","\",\\","\"]"]`:        `["a,b,c","\",\\"]`,
		`[1,2,3`:                         `[1,2`,
		`]],"\`:                          `]],"\`,
	} {
		if got, err := BoundJSON([]byte(text), 2); err != nil || string(got) != want {
			t.Errorf("%s: got %s, %v", text, got, err)
		}
	}
}

func TestBoundJSONNamesItsLimits(t *testing.T) {
	list := func(n int) string { return "[" + strings.Repeat("null,", n-1) + "null]" }
	object := func(n int) string { return "{" + strings.Repeat(`"a":0,`, n-1) + `"a":0}` }
	nested := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	text := func(n int) string { return `"` + strings.Repeat(",", n) + `"` }
	number := func(n int) string { return strings.Repeat("9", n) }
	for _, c := range []struct {
		build func(int) string
		limit int
	}{{list, MaxJSONEntries}, {object, MaxJSONEntries}, {nested, MaxJSONEntries}, {text, MaxJSONValueBytes}, {number, MaxJSONValueBytes}} {
		if _, err := BoundJSON([]byte(c.build(c.limit)), WholeLists); err != nil {
			t.Errorf("%s at the limit: %v", c.build(2), err)
		}
		_, err := BoundJSON([]byte(c.build(c.limit+1)), WholeLists)
		if !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), fmt.Sprint(c.limit)) {
			t.Errorf("%s above the limit: %v", c.build(2), err)
		}
	}
	if _, err := BoundJSON([]byte("\"\xff\""), WholeLists); !errors.Is(err, ErrBadBody) {
		t.Errorf("invalid UTF-8: %v", err)
	}
}

// FuzzBoundJSON compares the result with shortening the decoded document.
func FuzzBoundJSON(f *testing.F) {
	f.Add(`{"a":[1,[2,3,4],"\\",{"b":"]"}],"a":[ ]}`)
	var shorten func(value any) any
	shorten = func(value any) any {
		switch v := value.(type) {
		case []any:
			for i := range v {
				v[i] = shorten(v[i])
			}
			return v[:min(len(v), 2)]
		case map[string]any:
			for key := range v {
				v[key] = shorten(v[key])
			}
		}
		return value
	}
	f.Fuzz(func(t *testing.T, text string) {
		var whole, got any
		bounded, err := BoundJSON([]byte(text), 2)
		if err != nil || json.Unmarshal([]byte(text), &whole) != nil {
			return
		}
		if err := json.Unmarshal(bounded, &got); err != nil || !reflect.DeepEqual(got, shorten(whole)) {
			t.Errorf("got %s, %v", bounded, err)
		}
	})
}

// populate sets every field of a value except for maps and details, and gives its lists a length.
func populate(v reflect.Value, length int) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("a")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(1)
	case reflect.Float64:
		v.SetFloat(1)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem(), length)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), length, length))
		for i := range length {
			populate(v.Index(i), length)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && field.Name != "Detail" {
				populate(value, length)
			}
		}
	}
}

// A site sends the result of Bounded, in every release. No release has had higher limits than this one.
func TestLargestReportFits(t *testing.T) {
	for _, kind := range []Kind{KindOutbox, KindInbox} {
		t.Run(string(kind), func(t *testing.T) { testLargestReportFits(t, kind) })
	}
}

func testLargestReportFits(t *testing.T, kind Kind) {
	var report SiteReport
	populate(reflect.ValueOf(&report).Elem(), MaxReportList)
	step := message.Part{Step: &message.Command{Root: true, Collector: &message.Subject{ID: "a"}}}
	report.Detail = &message.Detail{Node: "a", Cause: "a", Local: true, Windows: true, Remedy: slices.Repeat(message.Text{step}, maxSiteParts)}
	report.Reason = strings.Repeat("<", maxSiteText)
	for i := range report.Spools {
		report.Spools[i].Kind = kind
		report.Spools[i].SiteState = report.SiteState
	}
	report.OwnOptions = map[string][]string{}
	var stages []Stage
	for i := range MaxReportList {
		report.OwnOptions[fmt.Sprint(i)] = strings.Split("abcdefgh", "")
		var stage Stage
		populate(reflect.ValueOf(&stage).Elem(), MaxReportList)
		stage.Cluster = fmt.Sprint(i)
		stages = append(stages, stage)
	}
	report.Jobs = SiteStagesOf(stages)
	report.FixedOptions = map[string]map[string]string{}
	for i := range maxSiteSpools * maxSiteFixed {
		scope := fmt.Sprint(i / maxSiteFixed)
		if i%maxSiteFixed == 0 {
			report.FixedOptions[scope] = map[string]string{}
		}
		report.FixedOptions[scope][fmt.Sprint(i)] = ""
	}
	report = report.Bounded()
	sent, err := json.Marshal(report)
	if err != nil || len(report.Detail.Remedy) != maxSiteParts {
		t.Fatalf("%v, or the detail was dropped", err)
	}
	// With a shorter limit on lists, this also shows that Bounded notices a list that BoundJSON has shortened.
	got, err := BoundJSON(slices.Clone(sent), MaxReportList-1)
	if err != nil || !slices.Equal(got, sent) {
		t.Errorf("%d of %d bytes are left: %v", len(got), len(sent), err)
	}
	if entries := strings.Count(string(sent), ",") + strings.Count(string(sent), "{") + strings.Count(string(sent), "["); entries > MaxJSONEntries*3/4 {
		t.Errorf("a report has up to %d entries, which leaves too few for the fields of the next release", entries)
	}
}

func TestReportHasAllFixedOptionsOrNone(t *testing.T) {
	for name, tc := range map[string]struct {
		scopes  int
		value   string
		isKnown bool
	}{
		"none":       {0, "", true},
		"most":       {maxSiteSpools, "", true},
		"too many":   {maxSiteSpools + 1, "", false},
		"long value": {1, strings.Repeat("x", maxSiteName+1), false},
	} {
		fixed := map[string]map[string]string{}
		for i := range tc.scopes {
			fixed[fmt.Sprint("send:", i)] = map[string]string{"send_window": tc.value}
		}
		sent, err := json.Marshal(SiteReport{FixedOptions: fixed}.Bounded())
		if err != nil || strings.Contains(string(sent), "fixed_options") != tc.isKnown {
			t.Errorf("%s: got %s, %v", name, sent, err)
		}
	}
}

// populated returns a value that has every field except for maps and details, and one entry in each list.
func populated[T any]() (value T) {
	populate(reflect.ValueOf(&value).Elem(), 1)
	return value
}

// largestResponses returns responses at the limits of their routes. Each release has only added fields, and none has had
// larger pages.
func largestResponses() map[string]any {
	drop := message.RunOnMember("queue move", message.Queue("a@b")).With("--to", message.Queue("a@c"))
	detail := &message.Detail{
		Node: "shop", Site: true,
		Reason: message.Format("collector %s is unreachable", message.Collector("b", "hub")),
		Remedy: message.Format("start %s, or run %s", message.Site("hub"), drop),
	}
	dead := populated[DeadFile]()
	dead.Output = strings.Repeat("x", 1000)
	dead.Delivered = slices.Repeat([]string{"invoices-e946553f8688"}, 10)
	dead.Owed = dead.Delivered

	var changed, failed DeadChanged
	for i := range MaxDeadIDs {
		id := fmt.Sprintf("%032x.1.%x", 1, i)
		changed.Done(id)
		failed.Fail(id, ErrNotFound)
	}

	target, queue, step := populated[Target](), populated[Queue](), populated[Step]()
	target.Detail, queue.Detail, step.Detail = detail, detail, detail
	step.ResultOf = nil // a step that names an input has no detail, which is larger
	withResults := step
	withResults.Results = &Results{Names: slices.Repeat([]string{"page-1.pdf"}, 100)}
	step.Results = nil // only an event has results, and a search reports 100 of those for an inbox
	outbox := populated[Spool]()
	outbox.Detail = detail
	outbox.Targets = slices.Repeat([]Target{target}, 5)
	delivery := populated[Delivery]()
	delivery.ClaimedHops = slices.Repeat([]string{"a"}, 16)
	status := populated[Status]()
	for i := range 1000 {
		status.Warn(message.Format("outbox %d: run %s", i, drop))
	}
	return map[string]any{
		"dead letters for 20 collectors":   &DeadList{Dead: slices.Repeat([]DeadFile{dead}, MaxDeadPage)},
		"retried dead letters":             &changed,
		"failed retries":                   &failed,
		"500 outboxes with 5 stuck queues": &Spools{Spools: slices.Repeat([]Spool{outbox}, 500)},
		"5000 stuck queues":                &QueueList{Queues: slices.Repeat([]Queue{queue}, 5000)},
		"history":                          &HistoryPage{Deliveries: slices.Repeat([]Delivery{delivery}, MaxHistoryPage)},
		"500 events and 5000 locations":    &Trace{Steps: slices.Repeat([]Step{step}, 5500)},
		"results of 10 inboxes":            &Trace{Steps: slices.Repeat([]Step{withResults}, 1000)},
		"1000 warnings":                    &status,
	}
}

func TestLargestResponsesOfASiteFit(t *testing.T) {
	t.Parallel()
	const margin = 3
	for name, response := range largestResponses() {
		text, err := json.Marshal(response)
		if err != nil || len(text) > MaxResponseBytes/margin {
			t.Errorf("%s: %d bytes, %v", name, len(text), err)
		}
		if err := CheckResponse(text, response, MaxSiteResponseMemory/margin); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSiteOfALaterVersionMayAddFields(t *testing.T) {
	t.Parallel()
	const text = `{"new_2":[{"Any":"\",["}],"structures":{"Any \u00e9":{"new":{}}},"name":"shop"}`
	var status Status
	if err := DecodeFrom(&Client{isSite: true}, []byte(text), &status); err != nil || status.Name != "shop" {
		t.Errorf("got %q, %v", status.Name, err)
	}
}

// A field of another kind would be decoded without being counted.
func TestCheckResponseKnowsEveryField(t *testing.T) {
	t.Parallel()
	var visit func(path string, of reflect.Type)
	visit = func(path string, of reflect.Type) {
		switch pointer := reflect.PointerTo(of); {
		case pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		case pointer.Implements(reflect.TypeFor[json.Unmarshaler]()), of.Kind() == reflect.Interface, of.Kind() == reflect.Array:
			t.Errorf("%s has the type %s", path, of)
		case of.Kind() == reflect.Pointer, of.Kind() == reflect.Slice, of.Kind() == reflect.Map:
			visit(path, of.Elem())
		case of.Kind() == reflect.Struct:
			for field := range of.Fields() {
				name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
				if name == "-" || !field.IsExported() {
					continue
				}
				isUntagged := name == "" && !field.Anonymous
				if isUntagged || strings.ContainsFunc(name, mayDisguiseField) {
					t.Errorf("%s.%s needs a name in lower case", path, field.Name)
				}
				visit(path+"."+field.Name, field.Type)
			}
		}
	}
	for _, response := range []any{Status{}, Spools{}, QueueList{}, DeadList{}, DeadChanged{}, HistoryPage{}, Trace{}, problemJSON{}} {
		visit(reflect.TypeOf(response).Name(), reflect.TypeOf(response))
	}
}

func FuzzCheckResponse(f *testing.F) {
	f.Add(`{"spools":[{"targets":[{},null]},0],"nodes":[{"site":{}}]}]:,`)
	f.Fuzz(func(t *testing.T, text string) {
		const limit = 4 << 10
		var got Spools
		if CheckResponse([]byte(text), &got, limit) != nil {
			return
		}
		_ = json.Unmarshal([]byte(text), &got) // it allocates despite an error
		if size := len(got.Spools) * int(reflect.TypeFor[Spool]().Size()); size > limit {
			t.Errorf("the spools take %d bytes", size)
		}
	})
}

func TestThreatLongNodeNameIsNotRepeatedForEachStep(t *testing.T) {
	t.Parallel()
	remedy := slices.Repeat(message.Text{{Step: &message.Command{Name: "reload"}}}, 100)
	q := Queue{Status: StatusStuck, Remedy: remedy.String(), Detail: &message.Detail{Node: strings.Repeat("n", 100_000), Remedy: remedy}}
	if got := q.Condition().At(message.Place{Node: "hub"}); len(got.Remedy) > len(remedy)*2*maxDetailNode {
		t.Errorf("the remedy has %d bytes", len(got.Remedy))
	}
}
