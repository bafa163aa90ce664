//go:build !windows

package bench

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// mustHaveReleasedFields compares a report of all workloads with a report that the released binary
// printed with --drain, in which only the machine's description was shortened. Every field must still
// exist, have the same type, and be nonzero if it was nonzero.
func mustHaveReleasedFields(t *testing.T, report Report) {
	t.Helper()
	// These depend on the machine.
	report.Warnings, report.Machine.CPU, report.Machine.FileSystem = []string{"any"}, "any", "any"
	released, readErr := os.ReadFile("testdata/report-385ab2a.json")
	text, err := json.Marshal(report)
	var want, got any
	if err := errors.Join(readErr, err, json.Unmarshal(released, &want), json.Unmarshal(text, &got)); err != nil {
		t.Fatal(err)
	}
	mustCover(t, "report", got, want)
}

func mustCover(t *testing.T, path string, got, want any) {
	t.Helper()
	if reflect.TypeOf(got) != reflect.TypeOf(want) {
		t.Errorf("%s is %T, and was %T", path, got, want)
		return
	}
	switch want := want.(type) {
	case map[string]any:
		for name, value := range want {
			mustCover(t, path+"."+name, got.(map[string]any)[name], value)
		}
	case []any:
		list := got.([]any)
		if len(list) == 0 {
			t.Errorf("%s is empty", path)
		}
		for i := range min(len(list), len(want)) {
			mustCover(t, fmt.Sprintf("%s[%d]", path, i), list[i], want[i])
		}
	default:
		needsProc := strings.Contains(path, "peak_rss_bytes") && peakRSS(os.Getpid()) == 0
		lost := reflect.ValueOf(got).IsZero() && !reflect.ValueOf(want).IsZero() && !needsProc
		if lost || strings.HasSuffix(path, ".against") && got != want {
			t.Errorf("%s is %#v, and was %#v", path, got, want)
		}
	}
}

func TestWarningsNameARemedy(t *testing.T) {
	for fileSystem, remedy := range map[string]string{
		"tmpfs on tmpfs": "--dir", "ramfs on none": "--dir", "ext4 without a journal on /dev/sda": "--ext4", "ext4 on /dev/sda": "", "": "",
	} {
		got := strings.Join(Machine{FileSystem: fileSystem}.warnings(), "\n")
		if !strings.Contains(got, remedy) || remedy == "" && got != "" {
			t.Errorf("%q: %q, want the remedy %q", fileSystem, got, remedy)
		}
	}
}
