package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestJobsPrintsItsTableAsText(t *testing.T) {
	desk := httpapi.JobWorker{Worker: "farm-1", Host: "desk"}
	f := mustServe(t, "GET /v1/jobs", httpapi.JobList{
		Running: []httpapi.RunningJob{
			{Name: "Films/Alien.mkv", JobWorker: desk, Attempt: 2, RunningS: 720, LastOutput: "\x1b[2Jframe=18211"},
			{Name: "a\nb", JobWorker: httpapi.JobWorker{Worker: "w2"}},
		},
		Unknown: []httpapi.UnknownJobs{{JobWorker: httpapi.JobWorker{Worker: "farm-3", Host: "laptop"}, Jobs: 2, Reason: "does not respond"}},
		Waiting: 37,
		Sending: 3,
		Failed:  1,
		Done:    13,
		LeftS:   4 * 3600,
	})
	f.runAt(t, "jobs").check(t, 0,
		`FILE             WORKER  HOST  RUNNING  ATTEMPT  LAST OUTPUT`,
		`Films/Alien.mkv  farm-1  desk  12m      2        \x1b[2Jframe=18211`,
		`a\nb             w2      -     -        -        -`,
		`farm-3 (host laptop) has 2 jobs, and does not respond`,
		`2 running, 3 with results in transit, 2 unknown, 37 waiting, 1 failed, 13 done; about 4h left`)
}

func TestStatusShowsTheFirstJobsOfEachDirectory(t *testing.T) {
	list := httpapi.JobList{Running: []httpapi.RunningJob{{Name: "other.mkv", JobWorker: httpapi.JobWorker{Spool: "other"}}}}
	for range 7 {
		list.Running = append(list.Running, httpapi.RunningJob{Name: "film.mkv", JobWorker: httpapi.JobWorker{Spool: "o"}})
	}
	jobs, _ := json.Marshal(list)
	for _, c := range []struct {
		toGo, response string
		rows           int
	}{{"7", string(jobs), 5}, {"0", string(jobs), 0}} {
		f := newFakeNode(t, map[string][]string{
			"GET /v1/status":   {`{"name":"n1","ready":true,"status":"ok"}`},
			"GET /v1/problems": {`{"problems":[]}`},
			"GET /v1/spools":   {`{"spools":[{"name":"o","kind":"outbox","account":{"jobs":{"done":1,"to_go":` + c.toGo + `}}}]}`},
			"GET /v1/jobs":     {c.response},
		})
		got := f.runAt(t, "status")
		hasRest := strings.Contains(got.out, "and 2 more")
		if strings.Count(got.out, ".mkv") != c.rows || hasRest != (c.rows > 0) || strings.Contains(got.out, "other") || got.err != "" {
			t.Errorf("with %s to go: %+v", c.toGo, got)
		}
	}
}
