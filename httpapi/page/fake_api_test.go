package page

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

func (s *fakeNetwork) adminConfig(authorize httpapi.Authorize) admin.Config {
	table := func() fsm.Table { return s.rights }
	stages := func(context.Context) httpapi.StageList {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.stages
	}
	page := New(Config{Network: s, Stages: stages, Table: table, Authorize: authorize, CacheTime: time.Millisecond})
	return admin.Config{Authorize: authorize, At: s.At, Page: page}
}

// handlers returns the routes of the admin API that the page's scripts use.
func (s *fakeNetwork) handlers() admin.Handlers {
	return admin.Handlers{
		"GET /v1/status": func(w http.ResponseWriter, _ *admin.Request) error { return admin.WriteJSON(w, httpapi.Status{}) },
		"GET /v1/trace": func(w http.ResponseWriter, r *admin.Request) error {
			return admin.WriteJSON(w, s.trace(r.FormValue("name")))
		},
		"GET /v1/jobs": func(w http.ResponseWriter, _ *admin.Request) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			list := s.jobs
			list.Running = append([]httpapi.RunningJob{}, list.Running...)
			return admin.WriteJSON(w, list)
		},
		"GET /v1/dead":          s.listDead,
		"POST /v1/dead/retry":   s.changeDead("retry"),
		"POST /v1/dead/remove":  s.changeDead("remove"),
		"GET /v1/failed":        s.listDead,
		"POST /v1/failed/retry": s.changeDead("retry at workers"),
		"POST /v1/queues/move": change(s, func(_ *admin.Request, c httpapi.QueueChange) (string, any) {
			done := httpapi.QueueChanged{Files: 102, Time: time.Now()}
			if c.To == "" {
				done.Files, done.Left = 100, 2
			}
			if c.DryRun {
				return "", done
			}
			return "move " + c.Queue + " to " + c.To, done
		}),
		"POST /v1/queues/skip": change(s, func(_ *admin.Request, skip httpapi.QueueSkip) (string, any) {
			return fmt.Sprintf("skip %s in %s of %s", skip.Name, skip.Queue, skip.Spool), httpapi.QueueSkipped{Name: skip.Name}
		}),
		"POST /v1/pause": change(s, func(_ *admin.Request, c httpapi.PauseChange) (string, any) {
			p := httpapi.Pause{Kind: c.Kind, Name: c.Name, By: c.By, Why: c.Why, Since: time.Now()}
			s.nodes[2].Status.Pauses = []httpapi.Pause{p} // n3 stands for all nodes
			return "pause " + c.Kind + " " + c.Name, p
		}),
		"POST /v1/resume": change(s, func(_ *admin.Request, c httpapi.PauseChange) (string, any) {
			s.nodes[2].Status.Pauses = nil
			return "resume " + c.Kind + " " + c.Name, nil
		}),
		"PUT /v1/clusters/{name}": change(s, func(r *admin.Request, c httpapi.ClusterChange) (string, any) {
			return fmt.Sprintf("mode %s %s", r.PathValue("name"), c.Mode), nil
		}),
		"POST /v1/clusters/{name}/collectors/{id}/drain": change(s, func(r *admin.Request, _ struct{}) (string, any) {
			undo, _ := r.Flag("undo") // an invalid value records the wrong change
			return fmt.Sprintf("drain %s %s %v", r.PathValue("name"), r.PathValue("id"), !undo), nil
		}),
		"POST /v1/invitations": change(s, func(_ *admin.Request, r httpapi.InvitationRequest) (string, any) {
			made := httpapi.SiteInvitation{Servers: []string{"https://n1:10088"}, Warnings: []string{"the cluster <b>alarms</b> does not exist yet"}}
			if r.Replace {
				made.Replaces, r.Name = &httpapi.RevokedSite{Name: r.Name, Backlog: 30}, "a new device for "+r.Name
			}
			if r.DryRun {
				return "", made
			}
			made.Invitation, made.TokenID = "bucket-relay-invite-1:"+strings.Repeat("c2VjcmV0", 100), "0123456789abcdef"
			return fmt.Sprint("invite ", r.Name, " ", r.Send, r.Collect, r.Options), made
		}),
		"POST /v1/sites/rights": change(s, func(_ *admin.Request, c httpapi.SiteChange) (string, any) {
			effect := httpapi.SiteChanged{Name: c.Sites[0], Changed: true, Before: *s.sites[0].Rights, After: httpapi.SiteRights{Send: c.Send, Collect: s.sites[0].Rights.Collect, Options: c.Options}}
			if slices.Contains(c.Send, "forbidden") {
				effect.Skipped = "its token has too many scopes"
			}
			if c.DryRun {
				return "", httpapi.SitesChanged{Sites: []httpapi.SiteChanged{effect}}
			}
			if len(c.SendOptions) > 0 {
				return fmt.Sprint("set ", c.Sites, c.SendOptions), httpapi.SitesChanged{Sites: []httpapi.SiteChanged{effect}}
			}
			return fmt.Sprint("set ", c.Sites, c.Send, c.StopSend, c.Collect, c.StopCollect, c.Options, c.StopOptions), httpapi.SitesChanged{Sites: []httpapi.SiteChanged{effect}}
		}),
		"POST /v1/sites/revoke": change(s, func(_ *admin.Request, r httpapi.SiteRevocation) (string, any) {
			revoked := httpapi.RevokedSites{Sites: []httpapi.RevokedSite{{Name: r.Sites[0], Backlog: 30, Inboxes: []httpapi.SiteInbox{{Cluster: "prices"}}}}}
			if r.DryRun {
				return "", revoked
			}
			return fmt.Sprint("revoke ", r.Sites), revoked
		}),
		"DELETE /v1/sites/{site}": change(s, func(r *admin.Request, _ struct{}) (string, any) { return "remove " + r.PathValue("site"), nil }),
	}
}

// change returns a handler that calls apply with s.mu held. apply returns the change to record, and the
// response or nil.
func change[T any](s *fakeNetwork, apply func(r *admin.Request, body T) (string, any)) admin.Handler {
	return func(w http.ResponseWriter, r *admin.Request) error {
		var body T
		if r.ContentLength != 0 {
			if err := r.Decode(&body); err != nil {
				return err
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		made, response := apply(r, body)
		if made != "" {
			s.changes = append(s.changes, made)
		}
		if response == nil {
			w.WriteHeader(http.StatusNoContent)
			return nil
		}
		return admin.WriteJSON(w, response)
	}
}

func (s *fakeNetwork) listDead(w http.ResponseWriter, r *admin.Request) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	get := r.FormValue
	limit, err := strconv.Atoi(cmp.Or(get("limit"), "10000"))
	if err != nil {
		return err
	}
	list := httpapi.DeadList{Dead: []httpapi.DeadFile{}, Time: time.Now()}
	match := httpapi.DeadFilter{Spool: get("spool"), Collector: get("collector"), Cluster: get("cluster"), Code: get("code"), Name: get("name")}.Matcher()
	for _, d := range s.dead {
		if !match(d) || d.ID <= get("after") {
			continue
		}
		if get("after") == "" {
			list.Total++
		}
		if len(list.Dead) < limit {
			list.Dead = append(list.Dead, d)
		} else if limit > 0 {
			list.Next = list.Dead[limit-1].ID
		}
	}
	return admin.WriteJSON(w, list)
}

func (s *fakeNetwork) changeDead(action string) admin.Handler {
	return change(s, func(_ *admin.Request, f httpapi.DeadFilter) (string, any) {
		var done httpapi.DeadChanged
		match := f.Matcher()
		s.dead = slices.DeleteFunc(s.dead, func(d httpapi.DeadFile) bool {
			if match(d) {
				done.Done(d.ID)
			}
			return match(d)
		})
		return fmt.Sprintf("%s %d", action, done.Files), done
	})
}
