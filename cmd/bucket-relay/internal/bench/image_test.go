package bench

import "testing"

func TestParseImageSize(t *testing.T) {
	for text, want := range map[string]int64{
		"268435456": 256 << 20, "268435456B": 256 << 20, "512MiB": 512 << 20, "8G": 8e9,
		"64MiB": 64 << 20, "63MiB": 0, "0": 0, "-1G": 0, "GiB": 0, "8MG": 0, "9999999999TiB": 0,
	} {
		if got, err := ParseImageSize(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
}
