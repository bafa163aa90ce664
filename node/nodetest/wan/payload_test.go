package wan

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"reflect"
	"testing"
)

// Published figures depend on the size and the redundancy of the payloads.
func TestPayloadsKeepTheirSizeAndRedundancy(t *testing.T) {
	for _, c := range []struct {
		name               string
		generate           func() []File
		meanBytes          int64
		minRatio, maxRatio float64
	}{
		{"readings", func() []File { return Readings(0, 1000) }, 268, 0.10, 0.13},
		{"logs", func() []File { return Logs(0, 2) }, 100 << 10, 0.17, 0.21},
		{"incompressible", func() []File { return []File{Incompressible(1, 1<<16)} }, 1 << 16, 1, 1.01},
	} {
		files := c.generate()
		var compressed bytes.Buffer
		w, _ := flate.NewWriter(&compressed, flate.DefaultCompression)
		for _, f := range files {
			_, _ = w.Write(f.Data)
		}
		_ = w.Close()
		mean, ratio := TotalBytes(files)/int64(len(files)), float64(compressed.Len())/float64(TotalBytes(files))
		if mean != c.meanBytes || ratio < c.minRatio || ratio > c.maxRatio {
			t.Errorf("%s: %d bytes per file, compressed to %.3f", c.name, mean, ratio)
		}
		if !reflect.DeepEqual(files, c.generate()) {
			t.Errorf("%s: a second call returned other files", c.name)
		}
	}
	if reading := Readings(7, 1)[0]; !json.Valid(reading.Data) {
		t.Errorf("invalid JSON: %s", reading.Data)
	}
}
