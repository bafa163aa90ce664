package message

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
)

func TestFormatAgreesWithSprintf(t *testing.T) {
	const format = "100%% of %.3q, %5d and %v; %[1]s %d"
	args := []any{"abcdef", 7, fs.ErrClosed}
	if got, want := Format(format, args...).String(), fmt.Sprintf(format, args...); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWrappedErrorKeepsItsCommands(t *testing.T) {
	cause := Errorf("%w: see %s, or %s on its new device", fs.ErrNotExist, Run("dead ls"), Run("join").AsRoot().Mention())
	err := fmt.Errorf("%w: %w", fs.ErrInvalid, errors.Join(fs.ErrClosed, Errorf("retry: %w", cause)))
	if !errors.Is(err, fs.ErrNotExist) || !errors.Is(err, cause) || OfError(err).String() != err.Error() {
		t.Errorf("%q has the text %q, or has lost a cause", err, OfError(err))
	}
	_, _, sent := Place{Node: "n2", Member: true}.Render(Detail{Reason: OfError(err).OneLine()})
	got, _, _ := Place{Node: "n1", Member: true}.Render(sent)
	const want = "invalid argument: file already closed; retry: file does not exist: " +
		"see `bucket-relay dead ls --node n2`, or `sudo bucket-relay join` on its new device"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
