package metrics

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestExpectationMetrics(t *testing.T) {
	t.Parallel()
	m := newMetrics()
	m.report.Status = httpapi.Status{Expectations: []httpapi.Expectation{
		{Name: "new", State: httpapi.ExpectPending},
		{Name: "sales", State: httpapi.ExpectMissing, Senders: 5, Missing: []string{"shop-2"}},
		{Name: "stock", State: httpapi.ExpectUnknown, Senders: 1, Unknown: []string{"*"}},
	}}
	want := []string{
		`relay_expect_missing_senders{expect="sales"} 1`, `relay_expect_missing_senders{expect="stock"} 0`,
		`relay_expect_overdue{expect="sales",sender="shop-2"} 1`,
		`relay_expect_senders{expect="sales"} 5`, `relay_expect_senders{expect="stock"} 1`,
		`relay_expect_unknown{expect="sales"} 0`, `relay_expect_unknown{expect="stock"} 1`,
	}
	if diff := cmp.Diff(want, mustScrape(t, m, "relay_expect_")); diff != "" {
		t.Error(diff)
	}
}
