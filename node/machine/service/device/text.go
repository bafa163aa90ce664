package device

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// embeddedPath matches a path below /dev, with any options that follow it after a comma or a colon.
var embeddedPath = regexp.MustCompile("(?:^|[\\s\"'`=:<>@(]|(?:^|\\s)-[A-Za-z]|file://)(/dev/[^\\s\"'`$;|&<>(){}]*)")

// InText returns the clean paths below /dev in an argument or a script. They need not exist. Examples are --device=PATH,
// ffmpeg's vaapi=gpu:PATH, and socat's PATH,b9600.
func InText(text string) (paths []string) {
	for _, match := range embeddedPath.FindAllStringSubmatch(text, -1) {
		path, options, _ := strings.Cut(match[1], ",")
		paths = append(paths, filepath.Clean(withoutSuffix(path)))
		paths = append(paths, InText(options)...)
	}
	return paths
}

// withoutSuffix removes a suffix such as ":9600". The names in /dev/dri/by-path have colons of their own.
func withoutSuffix(text string) string {
	for end := len(text); end > 0; end = strings.LastIndex(text[:end], ":") {
		if _, err := os.Lstat(text[:end]); err == nil {
			return text[:end]
		}
	}
	return text
}
