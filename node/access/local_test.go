package access

import "testing"

func TestOnlyProgramsOnTheSiteAreLocal(t *testing.T) {
	for _, c := range []struct {
		from, to, bound string
		want            bool
	}{
		{"127.0.0.1", "127.0.0.1", "[::]", true},
		{"[::1]", "[::1]", "[::]", true},
		{"192.0.2.1", "192.0.2.1", "192.0.2.1", true},
		{"192.0.2.9", "192.0.2.1", "192.0.2.1", false},
		{"192.0.2.9", "192.0.2.1", "[::]", false},
		{"127.0.0.6", "192.0.2.1", "[::]", false}, // proxies of service meshes
		{"192.0.2.1", "192.0.2.1", "[::]", false},
		{"", "", "", false},
	} {
		if got := isLocal(ipOf(c.from+":1"), ipOf(c.to+":1"), ipOf(c.bound+":1")); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
