package spool

import (
	"errors"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"
)

// ErrorAt returns an error with the message "subject path: cause" that wraps cause. The message names
// the path only once; see [WithoutPath].
func ErrorAt(subject, path string, cause error) error {
	return &errorAt{subject: subject, path: path, cause: cause}
}

type errorAt struct {
	subject, path string
	cause         error
}

// Error returns the message.
func (e *errorAt) Error() string {
	text := e.cause.Error()
	if known, ok := errors.AsType[*RemedyError](e.cause); ok { // a remedy may be a command, which needs whole paths
		if reason, remedy, found := strings.Cut(text, known.Remedy); found {
			return e.subject + " " + e.path + ": " + WithoutPath(reason, e.path) + known.Remedy + remedy
		}
	}
	return e.subject + " " + e.path + ": " + WithoutPath(text, e.path)
}

// Unwrap returns the cause.
func (e *errorAt) Unwrap() error { return e.cause }

// WithoutPath rewords a message that will follow the path of its directory. It drops prefixes such
// as "open PATH: ", makes the paths inside the directory relative, and calls the directory itself
// "the directory". A path that is not absolute could be an ordinary word, so it changes nothing.
func WithoutPath(message, path string) string {
	if !filepath.IsAbs(path) || !strings.Contains(message, path) || !utf8.ValidString(path) {
		return message
	}
	quoted := regexp.QuoteMeta(path)
	prefixes := regexp.MustCompile(`(^|: |\n)((open outbox |[a-z]+ )?` + quoted + `: )+`)
	inside := regexp.MustCompile(`(^|\s)` + quoted + regexp.QuoteMeta(string(filepath.Separator)))
	itself := regexp.MustCompile(`(^|\s)(the inbox )?` + quoted + `($|[\s:;,])`)
	message = inside.ReplaceAllString(prefixes.ReplaceAllString(message, "$1"), "$1")
	return itself.ReplaceAllString(message, "${1}the directory$3")
}
