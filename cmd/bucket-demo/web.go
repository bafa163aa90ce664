package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// serveHTTP serves handler at addr until ctx is canceled.
func serveHTTP(ctx context.Context, addr string, handler http.Handler, log *slog.Logger) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	log.Info("listening", "address", "http://"+listener.Addr().String()+"/")
	return serveOn(ctx, listener, handler)
}

// serveOn serves handler until ctx is canceled, and then gives requests in flight three seconds to
// finish. It closes the listener.
func serveOn(ctx context.Context, listener net.Listener, handler http.Handler) error {
	server := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       time.Minute,
		// Cancel streams at shutdown instead of waiting for the grace period.
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	stopped := make(chan error, 1)
	defer context.AfterFunc(ctx, func() {
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		stopped <- errors.Join(server.Shutdown(grace), server.Close())
	})()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return <-stopped
}

// requireIPHost rejects a request unless its Host is an IP address or localhost. This prevents DNS
// rebinding, in which a foreign web page resolves its own name to 127.0.0.1.
func requireIPHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if host != "localhost" && net.ParseIP(strings.Trim(host, "[]")) == nil {
			http.Error(w, "host name not allowed; use an IP address or localhost", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// rejectBrowsers rejects requests from web pages, because a sensor is never a web page.
// Same-origin requests are rejected too, since DNS rebinding can produce them.
func rejectBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "" {
			http.Error(w, "reports from web pages are not allowed", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func newAlive() *cobra.Command {
	return &cobra.Command{
		Use:   "alive URL",
		Short: "Check that a service responds (for container health checks)",
		Long: `Send a GET request and exit with 0 if the response is 200. The demo's containers use
this command as their health check, because their image has no other HTTP client.`,
		Example: `  bucket-demo alive http://127.0.0.1:10091/healthz`,
		Args:    args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, args[0], nil)
			if err != nil {
				return usageError{err}
			}
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			_ = resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("%s responded with %s", args[0], resp.Status)
			}
			return nil
		},
	}
}
