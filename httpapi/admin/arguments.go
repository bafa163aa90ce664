package admin

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// translation rewrites one argument of a request from a form that the commands accept to the form that handlers and
// older nodes accept. It leaves a value that it does not recognize for the handler to reject.
type translation func(*arguments) error

// translations lists the arguments that are names, times or durations, by [Route.Pattern]. An outbox, a node or a site
// needs no entry, because the handlers accept its name.
var translations = map[string][]translation{
	"GET /v1/trace":        {timeIn("before")},
	"GET /v1/history":      {timeIn("since"), timeIn("until")},
	"GET /v1/history/page": {timeIn("since"), timeIn("until")},
	"POST /v1/resend":      {timeIn("since"), timeIn("until"), (*arguments).resolveRecipient},
	"POST /v1/pause":       {durationIn("for"), (*arguments).checkPausedName, (*arguments).resolveForwardedPause},
	"POST /v1/resume":      {(*arguments).checkPausedName, (*arguments).resolveForwardedPause},

	"GET /v1/dead":         {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/dead/retry":  {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/dead/remove": {timeIn("before"), (*arguments).resolveDeadFilter},

	"GET /v1/failed":         {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/failed/retry":  {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/failed/remove": {timeIn("before"), (*arguments).resolveDeadFilter},

	"POST /v1/queues/move": {timeIn("before"), (*arguments).resolveQueue, (*arguments).resolveDestination},
	"POST /v1/queues/drop": {timeIn("before"), (*arguments).resolveQueue},
	"POST /v1/queues/skip": {(*arguments).resolveQueue},

	"POST /v1/queues/withdraw": {timeIn("before")},

	"PUT /v1/clusters/{name}":                        {durationIn("failover_after")},
	"GET /v1/clusters/{name}/collectors/{id}":        {(*arguments).resolvePath},
	"PUT /v1/clusters/{name}/collectors/{id}":        {(*arguments).resolvePath},
	"DELETE /v1/clusters/{name}/collectors/{id}":     {(*arguments).resolvePath},
	"POST /v1/clusters/{name}/collectors/{id}/drain": {(*arguments).resolvePath},

	"POST /v1/sites/rights":         {durationIn("lifetime")},
	"POST /v1/sites/{site}/replace": {durationIn("valid")},
	"POST /v1/keys/carry":           {timeIn("before")},
	"POST /v1/tokens":               {durationIn("valid")},
	"POST /v1/invitations":          {durationIn("valid")},
}

// arguments has the query parameters of a GET request, or the fields of another request's JSON body.
type arguments struct {
	r       *Request
	now     time.Time // one time for all ages in the request
	query   url.Values
	body    map[string]json.RawMessage // nil unless the body is an object
	changed bool
}

// translate wraps a handler so that it gets the translated request. It runs before a request is proxied, so the other
// node may be older, and need not know the names.
func translate(serve Handler, steps []translation) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		a, err := readArguments(r)
		if err != nil {
			return err
		}
		for _, step := range steps {
			if err := step(a); err != nil {
				return err
			}
		}
		if err := a.store(); err != nil {
			return err
		}
		return serve(w, r)
	}
}

// readArguments reads the body, and leaves a copy for the handler. It does not decode the body of a caller that is no
// operator, because only [Request.Decode] limits what that costs.
func readArguments(r *Request) (*arguments, error) {
	query, err := r.Query()
	if err != nil {
		return nil, err
	}
	a := &arguments{r: r, now: time.Now(), query: query}
	if r.isRead() || !r.isPrivileged() {
		return a, nil
	}
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, BodyProblem(err)
	}
	r.Body = io.NopCloser(bytes.NewReader(raw))
	if json.Unmarshal(raw, &a.body) != nil {
		a.body = nil // the handler describes the error
	}
	return a, nil
}

// get returns an argument, or "" if it is absent or no string.
func (a *arguments) get(key string) string {
	if a.r.isRead() {
		return a.query.Get(key)
	}
	var text string
	_ = json.Unmarshal(a.body[key], &text) // the handler rejects another type
	return text
}

func (a *arguments) set(key, value string) {
	if a.get(key) == value {
		return
	}
	a.changed = true
	if a.r.isRead() {
		a.query.Set(key, value)
		return
	}
	a.body[key], _ = json.Marshal(value) // a string always marshals
}

// store writes changed arguments to the request.
func (a *arguments) store() error {
	if !a.changed {
		return nil
	}
	if a.r.isRead() {
		a.r.setQuery(a.query)
		return nil
	}
	raw, err := json.Marshal(a.body)
	a.r.Body = io.NopCloser(bytes.NewReader(raw))
	return err
}

// timeIn translates a time to RFC 3339.
func timeIn(key string) translation {
	return func(a *arguments) error {
		text := a.get(key)
		if _, err := time.Parse(time.RFC3339, text); err == nil || text == "" {
			return nil
		}
		at, err := httpapi.ParseTime(text, a.now, a.r.cfg.LoadZone)
		switch {
		case err == nil:
			a.set(key, at.UTC().Format(time.RFC3339Nano))
			return nil
		case !a.r.isRead():
			return badBody("%s %.40q: %v", key, text, err)
		case strings.Contains(text, " "):
			return BadQuery("%s %.40q: %v; write a plus sign as %%2B", key, text, err)
		}
		return BadQuery("%s %.40q: %v", key, text, err)
	}
}

// durationIn translates a duration in days to Go's format.
func durationIn(key string) translation {
	return func(a *arguments) error {
		text := a.get(key)
		if d, err := httpapi.ParseDuration(text); err == nil && strings.Contains(text, "d") {
			a.set(key, d.String())
		}
		return nil
	}
}
