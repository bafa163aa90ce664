package message

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// Explainer is an error whose message has a structure. The message is the reason, followed by a semicolon and the
// remedy if that is not empty. Most errors have their whole message in the reason.
type Explainer interface {
	error
	Explain() (reason, remedy Text)
}

// Errorf is like fmt.Errorf, but the error keeps the structure of the arguments, as [Format] does.
func Errorf(format string, args ...any) error {
	e := &formatted{wrapper: fmt.Errorf(format, args...)}
	e.reason = expand(format, args, func(cause error) Text { return explainCause(cause, &e.remedy) })
	return e
}

type formatted struct {
	reason, remedy Text
	wrapper        error // wraps the arguments of %w
}

func (e *formatted) Error() string { return OfError(e).String() }

func (e *formatted) Unwrap() error { return e.wrapper }

func (e *formatted) Explain() (reason, remedy Text) { return e.reason, e.remedy }

// OfError returns the message of an error with its structure. A remedy comes last.
func OfError(err error) Text {
	reason, remedy := Explain(err)
	if len(remedy) == 0 {
		return reason
	}
	return Format("%s; %s", reason, remedy)
}

// Explain returns the message of an error with its structure. The first remedy of an [Explainer] in the chain is
// returned separately. The paths of failed file operations are subjects.
func Explain(err error) (reason, remedy Text) {
	switch e := any(err).(type) { // errors.As would skip levels of the chain, and each level has its own words
	case Explainer:
		return e.Explain()
	case *fs.PathError:
		reason, remedy = Explain(e.Err)
		return Format("%s: %s", PathAfter(e.Op, e.Path), reason), remedy
	case *os.LinkError:
		reason, remedy = Explain(e.Err)
		return Format("%s %s %s: %s", e.Op, Path(e.Old), Path(e.New), reason), remedy
	case interface{ Unwrap() error }:
		return explainWrapper(err, e.Unwrap())
	case interface{ Unwrap() []error }:
		return explainWrapper(err, e.Unwrap()...)
	}
	return Of(err.Error()), nil
}

// explainWrapper explains an error of fmt.Errorf or errors.Join, which keep only the finished message. That message
// contains the message of each cause, whatever its wording, and the structure of the cause takes that place.
func explainWrapper(err error, causes ...error) (reason, remedy Text) {
	rest := err.Error()
	for _, cause := range causes {
		if cause == nil {
			continue
		}
		if before, after, isQuoted := strings.Cut(rest, cause.Error()); isQuoted {
			reason = reason.append(Part{Words: before}).append(explainCause(cause, &remedy)...)
			rest = after
		}
	}
	return reason.append(Part{Words: rest}), remedy
}

// explainCause returns the text of a cause. It moves the cause's remedy to *remedy if that is still empty.
func explainCause(cause error, remedy *Text) (text Text) {
	if len(*remedy) > 0 {
		return OfError(cause)
	}
	text, *remedy = Explain(cause)
	return text
}
