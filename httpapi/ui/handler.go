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

// contentTypes maps the served files to their content types.
var contentTypes = map[string]string{
	"relay.js":  "text/javascript; charset=utf-8",
	"relay.css": "text/css; charset=utf-8",
}

// Handler serves the picture and its assets. Mount it below any prefix with http.StripPrefix:
//
//	GET events     server-sent events; the data of each is a Picture
//	GET picture    one Picture
//	GET relay.js   the script, which exports mount(element, eventsURL)
//	GET relay.css  the style sheet, which the script loads automatically
//
// The first two routes respond with 503 if there are already MaxWatchers viewers, and after Close.
// Close the watcher before you shut down the server, because streams do not end by themselves.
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
			http.Error(rw, "only GET and HEAD are allowed", http.StatusMethodNotAllowed)
		case r.Method == http.MethodHead && contentTypes[name] == "":
			rw.WriteHeader(http.StatusNoContent) // do not start polling for a HEAD request
		default:
			serve(rw, r)
		}
	})
}

// asset serves an embedded file. Browsers must revalidate it on each load, so that a page never
// mixes files from two versions.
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
