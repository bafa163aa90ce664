package httpapi

import (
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
	if entries := strings.Count(string(sent), ",") + strings.Count(string(sent), "{") + strings.Count(string(sent), "["); entries > MaxJSONEntries*3/5 {
		t.Errorf("a report has up to %d entries, which leaves too few for the fields of later versions", entries)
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
