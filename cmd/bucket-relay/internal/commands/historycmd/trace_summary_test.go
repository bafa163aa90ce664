package historycmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestTraceOfAThousandCollectorsFitsOnAScreen(t *testing.T) {
	found := httpapi.Trace{Summary: &httpapi.TraceSummary{ID: "f", Delivered: 600}, Sites: []httpapi.Site{{Collectors: []string{"p7"}}}}
	for i := range 1000 {
		step := httpapi.Step{ID: "f", Step: httpapi.StepDelivered, Queue: fmt.Sprint("prices@p", i), CollectorName: fmt.Sprint("prices on shop-", i)}
		if i >= 600 {
			step.Step = httpapi.StepWaiting
			found.Summary.Missing = append(found.Summary.Missing, httpapi.Recipient{Queue: step.Queue, Name: fmt.Sprint("shop-", i), Step: step.Step})
		}
		found.Steps = append(found.Steps, step)
	}
	var short, wide strings.Builder
	printTrace(&short, found, "shop-7", false)
	printTrace(&wide, found, "", true)
	first := "delivered to 600 of 1000; waiting for shop-600, shop-601, shop-602, shop-603, shop-604 and 395 more\n"
	if got := short.String(); !strings.HasPrefix(got, first) || strings.Count(got, "\n") > 20 || !strings.Contains(got, "prices on shop-7\n") {
		t.Errorf("got\n%s", got)
	}
	if got := wide.String(); !strings.Contains(got, "shop-998 and shop-999\n") || !strings.Contains(got, "prices on shop-0 (p0)") {
		t.Error("the wide view lacks a name or an id")
	}
}
