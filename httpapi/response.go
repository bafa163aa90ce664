package httpapi

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

func writeText(w http.ResponseWriter, status int, text string) error {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	// The client may have disconnected, which is not a server error.
	_, _ = io.WriteString(w, text+"\n")
	return nil
}

// writeJSON responds 200 with v. It encodes all of v first, so that an encoding error cannot leave
// a partial response.
func writeJSON(w http.ResponseWriter, v any) error {
	body, err := encodeJSON(v)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body)
	return nil
}

func encodeJSON(v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode response: %w", err)
	}
	return append(body, '\n'), nil
}
