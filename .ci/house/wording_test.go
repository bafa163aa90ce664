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
		{"node/status/notify/released.go", `_ = strings.Contains(q.Remedy, "queue move")`, 0},
		{"httpapi/page/released.go", `_ = strings.Contains(q.Remedy, "queue move")`, 1},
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

func TestCommandsInPlainStringsAreRejected(t *testing.T) {
	for _, c := range []struct {
		file, text string
		findings   int
	}{
		{"node/a.go", "`bucket-relay dead ls` lists the ids", 1},
		{"node/a.go", "see 'bucket-relay a-future-command'", 1},
		{"node/a.go", "open it with: sudo bucket-relay add", 1},
		{"node/a.go", "bucket-relay cluster set ", 1},
		{"node/a.go", "bucket-relay ", 1},
		{"node/a.go", "'sudo bucket-relay ", 1},
		{"spool/a.go", "`dead retry` sends it again", 1},
		{"spool/a.go", "run `bucket-relay fetch --retire`", 1},
		{"spool/a.go", "`bucket-relay each` is not running", 0},
		{"node/a.go", "the collector runs bucket-relay for Node.js; upgrade bucket-relay there", 0},
		{"cmd/bucket-relay/a.go", "`bucket-relay dead ls` lists the ids", 0},
		{"httpapi/admin/metrics/families.go", "`bucket-relay status` lists these settings", 0},
		{"node/status/notify/released.go", "`bucket-relay dead ls`", 0},
	} {
		found, err := checkFile(c.file, []byte(`package a; const text = "`+c.text+`"`))
		if err != nil || len(found) != c.findings {
			t.Errorf("%s in %s: got %q, %v; want %d findings", c.text, c.file, found, err, c.findings)
		}
	}
}
