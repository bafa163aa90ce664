package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// escapes sets a terminal's title and clears its screen, in 7-bit and in 8-bit form.
const escapes = "x\x1b]0;title\a\x1b[2J\u009b2J\x9b\r\u202e"

var flagUsage = regexp.MustCompile(`(?m)^ +(?:-\w, )?(--[\w-]+)`)

// hostileLines returns command lines that pass the constant "escapes" to cmd and its subcommands as
// an argument, as the name of a flag, and as the value of each flag.
func hostileLines(cmd *cobra.Command) (lines [][]string) {
	for _, sub := range cmd.Commands() {
		lines = append(lines, hostileLines(sub)...)
	}
	path := strings.Fields(cmd.CommandPath())[1:]
	// These flags keep a command from running for long, or let it get as far as its result.
	path = append(path, map[string][]string{
		"start": {"--config", escapes}, "bench": {"--workload", escapes}, "clusters set": {"--mode", "all"}, "send": {"--to", "c"},
		"init": {"--http", escapes, "--dir", "relay", "--data-dir", "data"}, // fails, so it leaves no file that start could run
	}[strings.Join(path, " ")]...)
	if cmd.Flags().Lookup("yes") != nil {
		path = append(path, "--yes")
	}
	tails := [][]string{{escapes}, {"queue", escapes}, {escapes, "--", escapes}, {escapes, "--json"}, {"--" + escapes}, {"-" + escapes}}
	for _, usage := range flagUsage.FindAllStringSubmatch(cmd.Flags().FlagUsages(), -1) {
		flag := usage[1] + "=" + escapes
		if usage[1] == "--addr" {
			flag = "--addr=127.0.0.1:" + escapes // not a valid port, so nothing is dialled
		}
		tails = append(tails, []string{flag}, []string{flag, "name"})
	}
	for _, tail := range tails {
		lines = append(lines, slices.Concat(path, tail))
	}
	return lines
}

func TestNoCommandEchoesTerminalEscapes(t *testing.T) {
	tier.NoRace(t) // the scripts run the same commands
	stride := tier.Sample(t, 7, 1)
	for name, node := range map[string]http.HandlerFunc{
		"node accepts": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte("{}"))
		},
		"node rejects": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			_ = json.NewEncoder(w).Encode(map[string]string{"code": "not-found", "title": "Not found", "detail": escapes})
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(node)
			defer server.Close()
			t.Setenv(cli.AddrVar, server.URL)
			t.Chdir(t.TempDir())
			t.Setenv("BUCKET_RELAY_CONFIG", "relay.yaml") // keeps commands away from this machine's own configuration
			for i, args := range append(hostileLines(newRoot()), []string{"help", escapes}, []string{"completion", escapes}) {
				if i%stride != 0 {
					continue
				}
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond) // ends commands that wait for a change
				var out, errs strings.Builder
				run(ctx, args, streams{strings.NewReader(""), &out, &errs})
				cancel()
				text := out.String() + errs.String()
				if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool {
					return unicode.IsControl(r) && r != '\n' && r != '\t' || r == '\u202e'
				}) {
					t.Errorf("%q printed %.200q", args, text)
				}
			}
		})
	}
}
