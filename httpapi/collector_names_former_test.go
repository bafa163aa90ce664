package httpapi

import "testing"

func TestCommandsNameAFormerCollectorExceptAtASite(t *testing.T) {
	const text = "collector p1 is not registered; run `bucket-relay queue drop prices@p1`"
	names := CollectorNames{}.WithFormer(map[string]string{"prices@p1": "shop-2"})
	if got := names.InText(text); got != "collector prices on shop-2 is not registered; run `bucket-relay queue drop prices@shop-2`" {
		t.Errorf("on a member: %s", got)
	}
	spools := []Spool{{Targets: []Target{{Cluster: "prices", Collector: "p0", CollectorName: "prices on shop-0"}}}}
	if names.InSpools(spools); spools[0].Targets[0].CollectorName != "prices on shop-0" {
		t.Errorf("a name that only the site knows: got %+v", spools[0].Targets[0])
	}
	if got := names.ForSite("shop-1").InText(text); got != "collector prices on shop-2 is not registered; run `bucket-relay queue drop prices@p1`" {
		t.Errorf("for a site: %s", got)
	}
}
