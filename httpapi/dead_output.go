package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

// WithoutOutput returns the dead letter without anything that a command of 'bucket-relay each'
// printed. That output may quote the file, so only callers with [RightOperate] may see it.
func (d DeadFile) WithoutOutput() DeadFile {
	if d.Output == "" {
		return d
	}
	// The reason is "<cause>: <last line printed>". Only the cause "signal: <name>" has a colon.
	rest, _ := strings.CutPrefix(d.Reason, "signal: ")
	if at := strings.Index(rest, ": "); at >= 0 {
		d.Reason = d.Reason[:len(d.Reason)-len(rest)+at]
	}
	d.Output = ""
	return d
}

// hideOutput removes the output of commands from a [DeadList] unless the caller has [RightOperate].
// It filters the finished response, because the list may come from another node through ?node. That
// node sees only the rights of the proxying member, not those of the caller, and so includes the
// output.
func (a *admin) hideOutput(serve apiFunc) apiFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if a.cfg.Authorize.Check(r, RightOperate, "") == nil {
			return serve(w, r)
		}
		full := &bufferedResponse{header: http.Header{}}
		if err := serve(full, r); err != nil {
			return err
		}
		var list DeadList
		if err := json.Unmarshal(full.body.Bytes(), &list); err != nil {
			return fmt.Errorf("%w: incomplete list of dead letters", ErrUnavailable)
		}
		for i, d := range list.Dead {
			list.Dead[i] = d.WithoutOutput()
		}
		return writeJSON(w, list)
	}
}

// bufferedResponse collects the body of a successful response.
type bufferedResponse struct {
	header http.Header
	body   bytes.Buffer
}

func (b *bufferedResponse) Header() http.Header         { return b.header }
func (b *bufferedResponse) Write(p []byte) (int, error) { return b.body.Write(p) }
func (b *bufferedResponse) WriteHeader(int)             {}
