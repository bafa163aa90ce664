package connectorcmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
)

// parsePatterns parses the values of --match or --exclude. It rejects a pattern that cannot do what it seems to say.
func parsePatterns(flag string, texts []string, subdirectories bool) (patterns []spool.Pattern, _ error) {
	for _, text := range texts {
		trimmed := strings.TrimSuffix(text, "/")
		if trimmed == "" { // it would match every name
			return nil, fmt.Errorf("--%s needs a pattern, such as '*.csv'", flag)
		}
		p, err := spool.ParsePattern(trimmed)
		if err = cmp.Or(err, spool.CheckNoList(trimmed)); err != nil {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		switch word := config.ShellWord(text); {
		// an S3 key may begin with a slash, and need --exclude
		case strings.HasPrefix(text, "./"), flag == "match" && strings.HasPrefix(text, "/"):
			return nil, fmt.Errorf("--%s %s matches nothing: give the path below the URL's directory, such as '*.csv' or 'eu/*.csv'", flag, word)
		case flag != "match":
		case text != trimmed:
			return nil, fmt.Errorf("--match %s names a directory, but selects only files: use --subdirectories --match %s", word, config.ShellWord(text+"*"))
		case strings.Contains(text, "/") && !subdirectories:
			return nil, fmt.Errorf("--match %s has a directory: add --subdirectories, or move the directory into the URL", word)
		}
		patterns = append(patterns, p)
	}
	return patterns, nil
}

// rejectWildcards returns an error with the correct arguments if the path of a valid URL is a pattern. Brackets
// and braces alone do not count, because names of directories contain them.
func rejectWildcards(url string) error {
	scheme, rest, _ := strings.Cut(url, "://")
	host, dir, _ := strings.Cut(rest, "/")
	at := strings.IndexAny(dir, "*?")
	if at < 0 {
		return nil
	}
	at = strings.LastIndexByte(dir[:at], '/') + 1
	pattern := dir[at:]
	flags := "--match"
	if strings.HasSuffix(pattern, "/") {
		pattern += "*"
	}
	if strings.Contains(pattern, "/") {
		flags = "--subdirectories --match"
	}
	return fmt.Errorf("the URL must name a directory, without wildcards: use %s %s %s; if the directory has a * in its name, write it as %%2A",
		config.ShellWord(scheme+"://"+host+"/"+dir[:at]), flags, config.ShellWord(strings.TrimPrefix(pattern, "**/")))
}
