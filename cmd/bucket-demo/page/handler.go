package page

import (
	"bytes"
	"embed"
	"net/http"
	"path"
	"time"
)

//go:embed static
var static embed.FS

// files maps each URL path to its file and content type.
var files = map[string]struct{ file, typ string }{
	"/":          {"index.html", "text/html; charset=utf-8"},
	"/page.js":   {"page.js", "text/javascript; charset=utf-8"},
	"/style.css": {"style.css", "text/css; charset=utf-8"},
}

// policy allows only resources from the same origin. It forbids inline scripts, inline styles and
// framing.
const policy = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; object-src 'none'"

// Handler serves the page at / and its assets. Other paths get 404, and methods other than GET and
// HEAD get 405. Browsers must revalidate the files on each load, so that a page never mixes files
// from two versions.
func Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache")
		f, ok := files[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			h.Set("Allow", "GET, HEAD")
			http.Error(w, "only GET and HEAD are allowed", http.StatusMethodNotAllowed)
			return
		}
		raw, err := static.ReadFile(path.Join("static", f.file))
		if err != nil {
			http.NotFound(w, r)
			return
		}
		h.Set("Content-Type", f.typ)
		http.ServeContent(w, r, f.file, time.Time{}, bytes.NewReader(raw))
	})
}
