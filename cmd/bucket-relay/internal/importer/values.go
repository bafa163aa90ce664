package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// text formats a JavaScript string or number. It returns "" for other types.
func text(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}

// number formats an integer for YAML. It quotes any other value, so that config.Load rejects it.
func number(v any) string {
	s := text(v)
	if _, err := strconv.Atoi(s); err != nil && s != "" {
		return quoteAlways(s)
	}
	return s
}

var plainWord = regexp.MustCompile(`^([/A-Za-z][\w./-]*|\d+\.\d+\.\d+\.\d+)$`)

// quote formats a string for YAML, without quotes if that is unambiguous.
func quote(s string) string {
	keywords := []string{"y", "n", "yes", "no", "on", "off", "true", "false", "null"}
	isPlain := plainWord.MatchString(s) && !slices.Contains(keywords, strings.ToLower(s))
	if s == "" || isPlain {
		return s
	}
	return quoteAlways(s)
}

func quoteAlways(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		b, _ := json.Marshal(s) // cannot fail for a string, and JSON is valid YAML
		return string(b)
	}
	return "'" + strings.ReplaceAll(s, "'", "''") + "'"
}

// plainLines removes the characters from source code that cannot appear in a YAML comment.
func plainLines(code string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, code)
}

// static writes a static network.
func (w *writer) static(p program) []byte {
	var b strings.Builder
	b.WriteString("clusters:\n")
	for _, name := range slices.Sorted(maps.Keys(p.Clusters)) {
		fmt.Fprintf(&b, "  %s:\n", quote(name))
		for _, c := range entries(p, name) {
			address := text(c["address"])
			port := number(c["port"])
			id := cmp.Or(text(c["id"]), name+"-"+address+"-"+port) // the id is optional in a legacy static network
			fmt.Fprintf(&b, "    - { id: %s, address: %s, port: %s }\n", quote(id), quote(address), port)
			for _, key := range slices.Sorted(maps.Keys(c)) {
				if !slices.Contains([]string{"id", "address", "port"}, key) {
					w.addNote(p, "%s of a collector of cluster %s is omitted: bucket-relay for Node.js ignores it in a static network", key, name)
				}
			}
		}
	}
	return []byte(b.String())
}

// entries returns the collectors of a cluster in a static network.
func entries(p program, cluster string) []map[string]any {
	list, _ := p.Clusters[cluster].([]any)
	var out []map[string]any
	for _, item := range list {
		if c, ok := item.(map[string]any); ok {
			out = append(out, c)
		}
	}
	return out
}

// clusterOf returns the cluster of a collector in a static network, or "" if there is none.
func clusterOf(p program, id, address, port string) string {
	for _, name := range slices.Sorted(maps.Keys(p.Clusters)) {
		for _, c := range entries(p, name) {
			hasID := id != "" && text(c["id"]) == id
			hasAddress := text(c["address"]) == address && text(c["port"]) == port
			if hasID || hasAddress {
				return name
			}
		}
	}
	return ""
}
