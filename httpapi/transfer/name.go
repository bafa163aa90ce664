package transfer

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// escapeName returns the URL path for a file name: a slash and the escaped name, with its own
// slashes kept. unescapeName is the inverse. Characters that are legal in a path stay unescaped,
// because the Node.js collector does not decode escapes.
func escapeName(name string) string { return "/" + plainInPath.Replace(url.PathEscape(name)) }

// plainInPath reverts the unnecessary escapes of url.PathEscape.
var plainInPath = strings.NewReplacer(
	"%2F", "/", "%21", "!", "%27", "'", "%28", "(", "%29", ")", "%2A", "*", "%2C", ",", "%3B", ";", "%5B", "[", "%5D", "]")

// unescapeName returns the file name for an escaped path. It decodes exactly once, so "/%252e" is
// the file "%2e". It rejects escaped slashes and empty segments, except after the final slash of a
// directory. It leaves all other validation to the inbox.
//
// Errors wrap [spool.ErrName] and do not quote the path.
func unescapeName(path string) (string, error) {
	rest, ok := strings.CutPrefix(path, "/")
	if !ok {
		return "", fmt.Errorf("%w: path has no leading slash", spool.ErrName)
	}
	name, err := url.PathUnescape(rest)
	switch {
	case err != nil:
		return "", fmt.Errorf("%w: invalid percent-escape", spool.ErrName)
	case rest == "" || strings.Contains(path, "//"):
		return "", fmt.Errorf("%w: the name or one of its segments is empty", spool.ErrName)
	case strings.Count(name, "/") != strings.Count(rest, "/"):
		return "", fmt.Errorf("%w: contains an escaped slash", spool.ErrName)
	}
	return name, nil
}
