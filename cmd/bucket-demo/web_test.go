package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPageChecksTheHostHeader(t *testing.T) {
	v, _ := newTestVisualize(t)
	v.shown.Store(true)
	handler := requireIPHost(http.HandlerFunc(v.ready))
	for host, want := range map[string]int{
		"127.0.0.1:10092": 200, "localhost:10092": 200, "localhost": 200, "[::1]:10092": 200, "[::1]": 200,
		"rebound.example": 403, "rebound.example:10092": 403, "localhost.rebound.example": 403, "": 403,
	} {
		req := httptest.NewRequest(http.MethodGet, "/readyz", nil)
		req.Host = host
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, req)
		if w.Code != want {
			t.Errorf("Host %q: %d, want %d", host, w.Code, want)
		}
	}
}
