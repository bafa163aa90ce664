package httpapi

import "testing"

func TestAddressOfRoundTrip(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"10.0.0.1:80", "[fd00::1]:80", "n1.example:10100"} {
		if node, got := CutAddress(address); node != "" || got != address {
			t.Errorf("CutAddress(%s): got address %s, node %q", address, got, node)
		}
		if node, got := CutAddress(AddressOf("7c9e-1", address)); node != "7c9e-1" || got != address {
			t.Errorf("round trip of %s: got address %s, node %q", address, got, node)
		}
	}
}
