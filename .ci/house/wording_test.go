package main

import "testing"

func TestMatchingOnReasonsAndRemediesIsRejected(t *testing.T) {
	for _, c := range []struct {
		file, code string
		findings   int
	}{
		{"node/a.go", `_ = strings.Contains(q.Remedy, "queue move")`, 1},
		{"node/a.go", `_ = pattern.FindStringSubmatch(reason)`, 1},
		{"node/a.go", `_ = c.Reason == "paused"`, 1},
		{"node/sending/a.go", `c.Remedy += "; wait"`, 1},
		{"node/a.go", `_ = c.Reason == "" || strings.Contains(name, "@")`, 0},
		{"node/a_test.go", `_ = strings.Contains(q.Remedy, "queue move")`, 0},
		{"node/notify/released.go", `_ = strings.Contains(q.Remedy, "queue move")`, 0},
	} {
		found, err := checkFile(c.file, []byte("package a; func f() { "+c.code+" }"))
		if err != nil || len(found) != c.findings {
			t.Errorf("%s in %s: got %q, %v; want %d findings", c.code, c.file, found, err, c.findings)
		}
	}
	if found := checkScript("a.js", []byte("q.remedy?.includes('queue move')\n/x/.test(q.reason)\nq.detail?.remedy?.some(isMove)")); len(found) != 2 {
		t.Errorf("got %q, want findings in the first two lines", found)
	}
}
