package ui

import (
	"bytes"
	"embed"
	"net/http"
	"strings"
	"time"
)

//go:embed static
var static embed.FS

// types are the files that are served, with what they are.
var contentTypes = map[string]string{
	"relay.js":  "text/javascript; charset=utf-8",
	"relay.css": "text/css; charset=utf-8",
}

// Handler serves the picture and what draws it. Mount it below a prefix of your
// choice, with http.StripPrefix:
//
//	GET events     server-sent events; the data of each is a Picture
//	GET picture    one Picture
//	GET relay.js   the script: mount(element, address of events)
//	GET relay.css  its style sheet, which the script asks for by itself
//
// 503 when MaxWatchers watch, or after Close. A server that shuts down should
// close the watcher first, as its streams do not end by themselves.
func (w *Watcher) Handler() http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		rw.Header().Set("X-Content-Type-Options", "nosniff")
		name := strings.TrimPrefix(r.URL.Path, "/")
		serve := map[string]http.HandlerFunc{"events": w.events, "picture": w.picture}[name]
		if _, ok := contentTypes[name]; ok {
			serve = asset
		}
		switch {
		case serve == nil:
			http.NotFound(rw, r)
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			rw.Header().Set("Allow", "GET, HEAD")
			http.Error(rw, "only GET is possible here", http.StatusMethodNotAllowed)
		case r.Method == http.MethodHead && contentTypes[name] == "":
			rw.WriteHeader(http.StatusNoContent) // nobody would see the stream
		default:
			serve(rw, r)
		}
	})
}

// asset serves a file of the binary. It changes only with the binary, but a
// page that is open must not mix two of them, so it is asked for each time.
func asset(rw http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/")
	raw, err := static.ReadFile("static/" + name)
	if err != nil {
		http.NotFound(rw, r)
		return
	}
	rw.Header().Set("Content-Type", contentTypes[name])
	rw.Header().Set("Cache-Control", "no-cache")
	http.ServeContent(rw, r, name, time.Time{}, bytes.NewReader(raw))
}
