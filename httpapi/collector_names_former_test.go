package httpapi

import "testing"

func TestCommandsNameAFormerCollectorExceptAtASite(t *testing.T) {
	const text = "collector p1 is not registered; run `bucket-relay queue drop prices@p1`"
	names := CollectorNames{}.WithFormer(map[string]string{"prices@p1": "shop-2"})
	if got := names.InText(text); got != "collector prices on shop-2 is not registered; run `bucket-relay queue drop prices@shop-2`" {
		t.Errorf("on a member: %s", got)
	}
	if got := names.ForSite("shop-1").InText(text); got != "collector prices on shop-2 is not registered; run `bucket-relay queue drop prices@p1`" {
		t.Errorf("for a site: %s", got)
	}
}
