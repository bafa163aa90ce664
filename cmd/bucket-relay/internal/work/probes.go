package work

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"
)

// serveProbes passes the requests for the probes and the metrics to the node's admin API, which serves only this machine.
// The other routes would show file names and error texts.
func serveProbes(address, admin string, onError func(string)) (stop func(), _ error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--http: %w", err)
	}
	transport := new(http.Transport) // without the environment's proxy
	proxy := &httputil.ReverseProxy{
		Transport: transport,
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: admin}) },
	}
	routes := http.NewServeMux()
	for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
		routes.Handle("GET "+path, proxy)
	}
	server := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			onError("cannot serve the probes: " + err.Error())
		}
	}()
	return func() {
		_ = server.Close() // the process is ending
		transport.CloseIdleConnections()
	}, nil
}
