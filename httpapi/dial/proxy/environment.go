package proxy

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
)

// CheckEnvironment returns an ErrSetting if the proxy variable for a URL scheme, "http" or "https",
// is set but is not a URL or HOST:PORT. Package http would connect directly in that case. The error
// names the variable and omits its value.
func CheckEnvironment(scheme string) error {
	for _, name := range []string{strings.ToUpper(scheme) + "_PROXY", scheme + "_proxy"} { // in the order of package http
		value := os.Getenv(name)
		if value == "" {
			continue
		}
		if !strings.Contains(value, "://") {
			value = "http://" + value
		}
		if via, err := url.Parse(value); err != nil || !isWellFormed(via) {
			return fmt.Errorf("%s is %w", name, ErrSetting)
		}
		break
	}
	return nil
}

// FromEnvironment is like [http.ProxyFromEnvironment], but returns the error of CheckEnvironment unless
// the request goes to a loopback address.
func FromEnvironment(r *http.Request) (*url.URL, error) {
	if err := CheckEnvironment(r.URL.Scheme); err != nil && !isLoopback(r.URL.Hostname()) {
		return nil, err
	}
	return http.ProxyFromEnvironment(r)
}

// isWellFormed reports whether a proxy's URL has a host and no stray "@". An unescaped "/", "?" or "#"
// in a password leaves such an "@", and turns the user name and a part of the password into the host.
func isWellFormed(via *url.URL) bool {
	return via.Hostname() != "" && !strings.Contains(via.Path+via.RawQuery+via.Fragment, "@")
}
