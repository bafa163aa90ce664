package s3

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

func TestRequestsGoToTheConfiguredHost(t *testing.T) {
	const dualStack = "AWS_USE_DUALSTACK_ENDPOINT=true"
	for _, c := range []struct{ bucket, endpoint, region, variable, profile, want string }{
		{want: "orders.s3.us-east-1.amazonaws.com/ us-east-1/s3"},
		{region: "eu-west-1", want: "orders.s3.eu-west-1.amazonaws.com/ eu-west-1/s3"},
		{region: "ap-southeast-19", want: "orders.s3.ap-southeast-19.amazonaws.com/ ap-southeast-19/s3"},
		{region: "cn-north-1", want: "orders.s3.cn-north-1.amazonaws.com.cn/ cn-north-1/s3"},
		{region: "us-gov-west-1", variable: "AWS_USE_FIPS_ENDPOINT=true", want: "orders.s3-fips.us-gov-west-1.amazonaws.com/ us-gov-west-1/s3"},
		{region: "eu-west-1", variable: dualStack, want: "orders.s3.dualstack.eu-west-1.amazonaws.com/ eu-west-1/s3"},
		{profile: "use_dualstack_endpoint = True", want: "orders.s3.dualstack.us-east-1.amazonaws.com/ us-east-1/s3"},
		{profile: "s3 =\n addressing_style = path", want: "s3.us-east-1.amazonaws.com/orders/ us-east-1/s3"},
		{bucket: "my.orders", want: "s3.us-east-1.amazonaws.com/my.orders/ us-east-1/s3"},
		{bucket: "orders--use1-az4--x-s3", want: "orders--use1-az4--x-s3.s3express-use1-az4.us-east-1.amazonaws.com/ us-east-1/s3express"},
		{endpoint: "https://s3.eu-west-1.amazonaws.com:443", want: "orders.s3.eu-west-1.amazonaws.com/ eu-west-1/s3"},
		{endpoint: "https://s3.dualstack.eu-west-1.amazonaws.com", variable: dualStack, want: "orders.s3.dualstack.eu-west-1.amazonaws.com/ eu-west-1/s3"},
		{endpoint: "https://s3.amazonaws.com", region: "eu-west-1", want: "orders.s3.amazonaws.com/ eu-west-1/s3"},
		{endpoint: "https://s3-accelerate.amazonaws.com", want: "orders.s3-accelerate.amazonaws.com/ us-east-1/s3"},
		{endpoint: "https://bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com", variable: dualStack, want: "orders.bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com/ eu-west-1/s3"},
		{endpoint: "http://store.test:9000", variable: dualStack, want: "store.test:9000/orders/ us-east-1/s3"},
		{endpoint: "http://store.test", profile: "s3 =\n addressing_style = virtual", want: "orders.store.test/ us-east-1/s3"},
	} {
		isolate(t, "[default]\n"+c.profile, someKeys, strings.Fields(c.variable)...)
		if c.bucket == "" {
			c.bucket = "orders"
		}
		b := mustOpen(t, Config{URL: "s3://" + c.bucket, Endpoint: c.endpoint, Region: c.region}, func(w http.ResponseWriter, r *http.Request) {
			if got := r.Host + strings.TrimSuffix(r.URL.Path, "."+probeMark) + " " + scopeOf(r); got != c.want {
				t.Errorf("%+v: got %s", c, got)
			}
			reject(w, http.StatusForbidden, "AccessDenied", "")
		})
		host, _, _ := strings.Cut(c.want, "/")
		wantError(t, b.Check(t.Context()), host+" responds with AccessDenied")
	}
}

// The records of `fetch` are stored under the location.
func TestTheLocationNamesEveryHostButAmazons(t *testing.T) {
	isolate(t, "", "")
	for host, isAmazon := range map[string]bool{
		"s3.amazonaws.com":                              true,
		"s3-external-1.amazonaws.com":                   true,
		"s3-accelerate.amazonaws.com":                   true,
		"s3-eu-west-1.amazonaws.com":                    true,
		"s3-fips.dualstack.us-east-1.amazonaws.com":     true,
		"s3.eu-west-1.amazonaws.com:8443":               true,
		"s3.dualstack.cn-north-1.amazonaws.com.cn":      true,
		"s3express-use1-az4.us-east-1.amazonaws.com":    true,
		"bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com": true,
		"s3-proxy-1.eu-west-1.elb.amazonaws.com":        false,
		"s3-a.op-1.s3-outposts.eu-west-1.amazonaws.com": false,
		"ec2-1.eu-west-1.compute.amazonaws.com":         false,
		"s3.eusc-de-east-1.amazonaws.eu":                false,
		"storage.googleapis.com":                        false,
		"127.0.0.1:9000":                                false,
	} {
		want := "s3://orders@" + host + "/in/"
		if isAmazon {
			want = "s3://orders/in/"
		}
		s, err := NewSource(Config{URL: "s3://orders/in", Endpoint: "https://" + host})
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Location(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestTheRegionThatTheStoreNamesIsUsed(t *testing.T) {
	inHeader := func(status int, code string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(regionHeader, "eu-west-2")
			reject(w, status, code, "")
		}
	}
	inBody := func(text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			reject(w, http.StatusBadRequest, "AuthorizationHeaderMalformed", text)
		}
	}
	onlyForHead := func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			inHeader(http.StatusForbidden, "")(w, r)
			return
		}
		reject(w, http.StatusMovedPermanently, "PermanentRedirect", "")
	}
	const regional = "orders.s3.eu-west-2.amazonaws.com"
	for name, c := range map[string]struct {
		endpoint, region, host string
		redirect               http.HandlerFunc
	}{
		"no region":         {"", "", regional, inHeader(http.StatusMovedPermanently, "PermanentRedirect")},
		"wrong region":      {"", "us-west-2", regional, inBody("<Region>eu-west-2</Region>")},
		"only for HEAD":     {"", "", regional, onlyForHead},
		"global, signature": {"https://s3.amazonaws.com", "", "orders.s3.amazonaws.com", inBody("<Region>eu-west-2</Region>")},
		"global, redirect":  {"https://s3.amazonaws.com", "", regional, inHeader(http.StatusTemporaryRedirect, "TemporaryRedirect")},
		"in the message":    {"http://store.test", "x", "store.test", inBody("<Message>the region 'x' is wrong; expecting 'eu-west-2'</Message>")},
	} {
		t.Run(name, func(t *testing.T) {
			isolate(t, "", someKeys)
			mustNotRedirect := make(chan struct{})
			b := mustOpen(t, Config{Endpoint: c.endpoint, Region: c.region, Overwrite: true}, func(w http.ResponseWriter, r *http.Request) {
				if r.Host == c.host && scopeOf(r) == "eu-west-2/s3" && !r.URL.Query().Has("location") {
					accept(w, r)
					return
				}
				select {
				case <-mustNotRedirect:
					t.Error("the region was forgotten")
				default:
				}
				c.redirect(w, r)
			})
			first := b.Check(t.Context())
			close(mustNotRedirect)
			if second := b.Check(t.Context()); first != nil || second != nil {
				t.Error(first, second)
			}
		})
	}
}

func TestARedirectDoesNotReplaceAConfiguredHost(t *testing.T) {
	for region, want := range map[string]string{"eu-west-2": "the bucket is in the region eu-west-2", "other.test/": "--region"} {
		isolate(t, "", someKeys)
		const host = "orders.s3.eu-west-1.amazonaws.com"
		b := mustOpen(t, Config{Endpoint: "https://s3.eu-west-1.amazonaws.com"}, func(w http.ResponseWriter, r *http.Request) {
			if r.Host != host {
				t.Errorf("got a request for %s", r.Host)
			}
			w.Header().Set(regionHeader, region)
			w.Header().Set("Location", "https://other.test/")
			reject(w, http.StatusMovedPermanently, "PermanentRedirect", "")
		})
		wantError(t, b.Check(t.Context()), host, want)
	}
}

func TestConnectionErrorsNameTheHostThatWasDialled(t *testing.T) {
	isolate(t, "", someKeys)
	b := mustOpen(t, Config{Region: "eu-west-1"}, accept)
	transport := b.client.transport
	loopback := transport.DialContext
	refuse := func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	transport.DialContext, transport.DialTLSContext = refuse, nil
	wantError(t, b.Check(t.Context()), "orders.s3.eu-west-1.amazonaws.com is unreachable")

	transport.DialContext = loopback
	wantError(t, b.Check(t.Context()), "does not respond with TLS")

	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusProxyAuthRequired) }))
	defer proxy.Close()
	address := proxy.Listener.Addr().String()
	transport.Proxy, transport.DialContext = http.ProxyURL(&url.URL{Scheme: "http", Host: address}), refuse
	wantError(t, b.Check(t.Context()), "the proxy "+address+" is unreachable")

	transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", address) }
	err := b.Check(t.Context())
	if wantError(t, err, "the proxy "+address+" responds with 407"); remote.CauseOf(err) != remote.Denied {
		t.Errorf("got the cause %s", remote.CauseOf(err))
	}
}

// A proxy with a size limit may close the connection before its response can be read.
func TestALargeBodyWaitsForContinueAfterABrokenConnection(t *testing.T) {
	isolate(t, "", someKeys)
	b := mustOpen(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Expect") == "" {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusRequestEntityTooLarge)
		_, _ = io.WriteString(w, "<html>too large</html>")
	})
	b.client.transport.ExpectContinueTimeout *= 600
	put := func() error {
		return b.client.failure(b.put(t.Context(), object{key: "a"}, payloadOf(make([]byte, 1<<20))))
	}
	wantError(t, put(), "unreachable")
	wantError(t, put(), "413", "size limit")
}
