package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

func newProxy() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "proxy",
		Short: "Run an HTTP proxy for a site without another route",
		Long: `Run an HTTP proxy that supports only CONNECT, and only to the addresses in --allow.
In the container demo it stands for the firewall of a site: connections can leave
the site, but none can enter it.`,
		Example: `  bucket-demo proxy --allow n1:10088 --allow n2:10088`,
		Args:    args(cobra.NoArgs),
	}
	listen := cmd.Flags().String("listen", "127.0.0.1:3128", "address to listen on")
	allowed := cmd.Flags().StringArray("allow", nil, "`host:port` that clients may connect to; repeatable")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return serveHTTP(cmd.Context(), *listen, connectProxy(*allowed), newLogger(cmd.ErrOrStderr()))
	}
	return cmd
}

// connectProxy returns a handler that connects its clients to the allowed addresses.
func connectProxy(allowed []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || !slices.Contains(allowed, r.Host) {
			http.Error(w, "this proxy allows only CONNECT to the addresses in --allow", http.StatusForbidden)
			return
		}
		target, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(r.Context(), "tcp", r.Host)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer func() { _ = target.Close() }()
		client, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return // the client has disconnected
		}
		defer func() { _ = client.Close() }()
		defer context.AfterFunc(r.Context(), func() { _ = target.Close() })()
		if _, err := io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n"); err != nil {
			return
		}
		go func() { // ends when the handler closes the connections
			_, _ = io.Copy(target, buffered)
			_ = target.Close()
		}()
		_, _ = io.Copy(client, target) // either end may close at any time
	})
}
