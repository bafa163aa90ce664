package main

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestFailedFilesShowTheLastLinesAsText(t *testing.T) {
	file := httpapi.DeadFile{
		ID:        "1",
		Name:      "a.avi",
		Collector: "w1",
		Reason:    "exit code 1: Conversion failed!",
		Attempts:  2,
		At:        time.Now(),
		Output:    "banner\nframe=1\rframe=2\n\n\x1b[2Jmoov atom not found\n1\n2\nConversion failed!\n",
	}
	f := mustServe(t, "GET /v1/failed", httpapi.DeadList{Dead: []httpapi.DeadFile{file}, Total: 1})
	f.runAt(t, "dead", "ls", "--workers").check(t, 0,
		`ID  NAME   WORKER  AGE  ATTEMPTS  WHY`,
		`1   a.avi  w1       0s         2  exit code 1`,
		`    | frame=1`,
		`    | frame=2`,
		`    | \x1b[2Jmoov atom not found`,
		`    | 1`,
		`    | 2`,
		`    | Conversion failed!`)
	if wide := f.runAt(t, "dead", "ls", "--workers", "--wide"); !strings.Contains(wide.out, "| banner") {
		t.Errorf("--wide prints\n%s", wide.out)
	}
}
