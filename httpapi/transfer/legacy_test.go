package transfer

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// Only requests from the Node.js uploader are rewritten, regardless of how they are split into
// packets.
func TestNamesFromLegacyUploaderAreEscaped(t *testing.T) {
	t.Parallel()
	const rest = "\r\nHost: h:1\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
	closing := strings.Replace(rest, "keep-alive", "close", 1)
	for request, want := range map[string]string{
		"PUT /100%?a%20b#c HTTP/1.1" + rest:                                                 "PUT /100%25%3Fa%2520b%23c HTTP/1.1" + closing,
		"PUT /\xe9(1) HTTP/1.1" + rest:                                                      "PUT /%C3%A9(1) HTTP/1.1" + closing,
		"PUT /a%20b HTTP/1.1\r\nUser-Agent: curl" + rest:                                    "",
		"PUT /a%20b HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx": "",
		"PUT /sub/x%20y HTTP/1.1" + rest:                                                    "PUT /sub/x%2520y HTTP/1.1" + closing,
		"POST /a%20b HTTP/1.1" + rest:                                                       "",
		"PUT /a%20b HTTP/1.1\r\nHost: h":                                                    "",
		"PUT /" + strings.Repeat("x%20", maxLegacyHead) + " HTTP/1.1" + rest:                "",
		"PU": "",
		"":   "",
	} {
		if want == "" {
			want = request
		}
		for how, from := range map[string]io.Reader{
			"whole": strings.NewReader(request), "byte by byte": iotest.OneByteReader(strings.NewReader(request)),
		} {
			got, err := io.ReadAll(&legacyReader{Reader: from})
			if err != nil || string(got) != want {
				t.Errorf("%.60q %s: got %.200q, %v", request, how, got, err)
			}
		}
	}
}
