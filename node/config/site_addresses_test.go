package config

import "testing"

func TestSiteAddressesBecomeURLs(t *testing.T) {
	for address, want := range map[string]string{
		"hub": "https://hub:10088", "hub:443": "https://hub:443", "https://hub/": "https://hub", "[::1]": "https://[::1]:10088",
		"": "", "http://hub": "", "hub:0": "", "0.0.0.0": "", "hub/path": "", "user@hub": "", "a,b": "",
	} {
		var problems Problems
		Config{SiteAddresses: []string{address}, Security: Security{KeyFile: "key"}}.checkSiteAddresses(&problems)
		if got, _ := siteURL(address); got != want || (want == "") != (len(problems) == 1) {
			t.Errorf("%q: got %q and %v, want %q", address, got, problems, want)
		}
	}
}
