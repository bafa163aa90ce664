package notify

import (
	"cmp"
	"encoding/base64"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const (
	// maxResponseBytes is how much of a response body is read, and maxExcerptRunes how much is shown.
	maxResponseBytes, maxExcerptRunes = 64 << 10, 500
	// minEmbeddedBytes is the length from which a part of a URL is hidden even inside a longer word.
	minEmbeddedBytes = 6
	hidden           = "(hidden)"
)

// excerpt returns the start of a response body on one line, without any part of the given URLs. It
// returns "" if the body has nothing else. A URL may be nil.
func excerpt(body io.Reader, secrets ...*url.URL) string {
	raw, _ := io.ReadAll(io.LimitReader(body, maxResponseBytes)) // a broken body is shown as far as it arrived
	pattern := secretPattern(secrets)
	text := strings.ToValidUTF8(string(raw), "?")
	if !strings.ContainsFunc(pattern.ReplaceAllString(text, ""), func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
		return ""
	}
	runes := []rune(strings.Join(strings.Fields(pattern.ReplaceAllString(text, hidden)), " "))
	if len(runes) > maxExcerptRunes {
		return string(runes[:maxExcerptRunes]) + "…"
	}
	return string(runes)
}

// secretPattern matches the parts of URLs, as they are and percent-encoded.
func secretPattern(urls []*url.URL) *regexp.Regexp {
	var parts []string
	for _, u := range urls {
		if u != nil {
			for _, part := range partsOf(u) {
				parts = append(parts, part, url.QueryEscape(part), url.PathEscape(part))
			}
		}
	}
	parts = slices.DeleteFunc(parts, func(part string) bool { return part == "" })
	slices.SortFunc(parts, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // the first alternative wins
	for i, part := range parts {
		parts[i] = regexp.QuoteMeta(strings.ToValidUTF8(part, "?"))
		if len(part) < minEmbeddedBytes {
			parts[i] = `(?:\b|%2F|%3D)` + parts[i] + `\b`
		}
	}
	return regexp.MustCompile("(?i)" + strings.Join(parts, "|"))
}

// partsOf returns the parts of a URL that may be secret.
func partsOf(u *url.URL) []string {
	parts := slices.Concat([]string{u.Hostname()}, strings.Split(u.Path, "/"), strings.Split(u.EscapedPath(), "/"))
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		value := pair[strings.IndexByte(pair, '=')+1:]
		decoded, _ := url.QueryUnescape(value) // empty if the value is malformed
		parts = append(parts, value, decoded)
	}
	if u.User != nil {
		password, _ := u.User.Password()
		parts = append(parts, u.User.Username(), password, base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)))
	}
	return parts
}
