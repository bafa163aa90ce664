package admin

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

// deadlineWriter records the read deadline that a handler sets.
type deadlineWriter struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (d *deadlineWriter) SetReadDeadline(t time.Time) error {
	d.deadline = t
	return nil
}

// A slow or unread body holds a connection for at most bodyTimeout.
func TestBodiesHaveADeadline(t *testing.T) {
	t.Parallel()
	late := iotest.ErrReader(&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded})
	h := newTestServer(decoders)
	for call, status := range map[string]int{"PUT /v1/clusters/c": 408, "PUT /v1/snapshot": 408, "GET /v1/status": 200, "PUT /nothing": 404} {
		method, path, _ := strings.Cut(call, " ")
		r := httptest.NewRequest(method, path, late)
		r.Host = "localhost"
		w := &deadlineWriter{ResponseRecorder: httptest.NewRecorder()}
		h.ServeHTTP(w, r)
		if left := time.Until(w.deadline); w.Code != status || left <= 0 || left > bodyTimeout {
			t.Errorf("%s: %d %s, deadline in %v", call, w.Code, w.Body, left)
		}
	}
}

func decoding[T any](_ http.ResponseWriter, r *Request) error { return r.Decode(new(T)) }

var decoders = Handlers{
	"PUT /v1/clusters/{name}":                 decoding[httpapi.ClusterChange],
	"PUT /v1/clusters/{name}/collectors/{id}": decoding[httpapi.CollectorChange],
	"PUT /v1/snapshot":                        decoding[string],
	"POST /v1/dead/retry":                     decoding[httpapi.DeadFilter],
	"POST /v1/queues/drop":                    decoding[httpapi.QueueChange],
}

func TestOnlyOperatorsMaySendLongLists(t *testing.T) {
	t.Parallel()
	h := New(Config{}, decoders)
	ports := `{"skip_ports":[` + strings.Repeat("1,", httpapi.MaxJSONEntries) + `1]}`
	apitest.WantRejection(t, "ports", apitest.RequestWithBody(h, "PUT", "/v1/clusters/c/collectors/i", ports, nil), 413, "too-large")
	ids := `{"ids":[` + strings.Repeat(`"a",`, httpapi.MaxJSONEntries) + `"a"]}`
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("POST", "http://localhost/v1/dead/retry", strings.NewReader(ids)))
	if w.Code != http.StatusOK {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestProblemDetailsOmitRepetitionAndGoTypes(t *testing.T) {
	t.Parallel()
	h := New(Config{}, decoders, leaving(func(*Request) error {
		return fmt.Errorf("%w: %w: want <none>", httpapi.ErrNotFound, httpapi.ErrNotFound)
	}))
	if body := apitest.MustRead(t, apitest.RequestWithBody(h, "POST", "/v1/leave", "", nil)); !strings.Contains(body, `"detail":"want <none>"`) {
		t.Errorf("the detail is HTML-escaped or repeats the sentinel: %s", body)
	}
	const col = "PUT /v1/clusters/c/collectors/i "
	for call, want := range map[string]string{
		col + `{"port":"1"}`:                                  "port: want a whole number, not a string",
		col + `{"port":1.5}`:                                  "port: want a whole number, not 1.5",
		col + `{"port":99999999999999999999}`:                 "port: want a whole number, not 99999999999999999999",
		col + `{"external":1}`:                                "external: want true or false, not a number",
		col + `{"node":{}}`:                                   "node: want a string, not an object",
		col + `{"skip_ports":["x"]}`:                          "skip_ports.0: want a whole number, not a string",
		col + `{"skip_ports":true}`:                           "skip_ports: want a list, not true or false",
		col + `[]`:                                            "want an object, not a list",
		"PUT /v1/clusters/c " + `{"mode":7}`:                  "mode: want a string, not a number",
		"PUT /v1/clusters/c " + `{"collectors":{}}`:           "collectors: want a list, not an object",
		"POST /v1/dead/retry " + `{"before":"noon"}`:          `before "noon": want a date such as 2026-07-01, a time such as '2026-07-01 14:30', an age such as 36h or 7d, today or yesterday`,
		"POST /v1/dead/retry " + `{"before":12}`:              `before: want a time like "2026-07-01T12:00:00Z", not a number`,
		"POST /v1/queues/drop " + `{"queue":"c@","before":1}`: `before: want a time like "2026-07-01T12:00:00Z", not a number`,
	} {
		parts := strings.SplitN(call, " ", 3)
		if p := apitest.WantRejection(t, call, apitest.RequestWithBody(h, parts[0], parts[1], parts[2], nil), 400, "bad-body"); p.Detail != want {
			t.Errorf("%s: %q, want %q", call, p.Detail, want)
		}
	}
}
