package httpapi

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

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
