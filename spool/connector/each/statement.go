package each

import (
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
)

// statement composes the [spool.Run] in the tags of one attempt's output.
type statement struct {
	run        spool.Run
	isOfWorker bool
	// isSplit makes each result a run of its own. Only an outbox is sure to deliver all results.
	isSplit bool
	// The stems are the input's name without its extension, in the inbox and at its sender. They differ if that name was
	// in use in the inbox.
	inboxStem, senderStem string
	last                  string // the path that is published last
}

// newStatement begins the statement for an input. inputPath lacks the number of an ordered inbox.
func newStatement(inputTag, inputPath string) statement {
	run, original := spool.NewRun(inputTag, inputPath)
	return statement{
		run:        run,
		isOfWorker: spool.IsWorkerFile(inputTag),
		inboxStem:  stemOfPath(inputPath),
		senderStem: stemOfPath(original),
	}
}

func stemOfPath(inputPath string) string {
	name := path.Base(inputPath)
	return strings.TrimSuffix(name, path.Ext(name))
}

// add counts a file of the output by its path in the outbox. An inbox must not wait for a file that no outbox sends.
func (s *statement) add(target string) {
	if !s.covers(target) {
		return
	}
	s.run.Results++
	if slices.CompareFunc(strings.Split(target, "/"), strings.Split(s.last, "/"), spool.CompareNames) > 0 {
		s.last = target
	}
}

// covers reports whether a file is part of the run. A name such as a.part is, because an outbox sends it after a rename.
func (s *statement) covers(target string) bool {
	isHidden := strings.Contains("/"+target, "/.")
	return !isHidden && !connector.IsSystemEntry(target, false)
}

// intended returns the path that a result would have if the inbox had not renamed the input.
func (s *statement) intended(result string) string {
	if s.inboxStem == s.senderStem {
		return result
	}
	return strings.ReplaceAll(result, s.inboxStem, s.senderStem)
}

// tagLine returns the line of a file's tag, or "". All files of the output must have been added. isFollowed reports that
// the input's sender retains it until the output is delivered. Only the outbox of a worker's job can also repeat it.
func (s *statement) tagLine(target string, isFollowed bool) string {
	if !s.covers(target) {
		return ""
	}
	run := s.run
	run.IsLast = target == s.last
	run.Name = spool.SumOfName(s.intended(target))
	run.IsRetained = isFollowed && s.isOfWorker && !run.IsAnonymous
	if s.isSplit && run.Results > 1 {
		run = run.Alone(target)
	}
	return spool.RunTag + run.String()
}
