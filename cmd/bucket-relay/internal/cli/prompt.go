package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
)

// ErrNoAnswer is returned by Ask if there is no terminal or the answer is empty.
var ErrNoAnswer = errors.New("no answer")

// IsInteractive reports whether a user sees standard error and can type the standard input.
func (c *Call) IsInteractive() bool {
	in, ok := c.Stdin.(*os.File)
	if !ok {
		return false
	}
	info, err := in.Stat() // on Windows, only a console's output has a width
	_, isSeen := console.Width(c.Stderr)
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && isSeen
}

// Ask prints a question on the terminal and returns the line that the user types.
func Ask(ctx context.Context, c *Call, question string) (string, error) {
	if !c.IsInteractive() {
		return "", ErrNoAnswer
	}
	fmt.Fprint(c.Stderr, question)
	typed := make(chan string, 1)
	go func() { // the read cannot be interrupted; it ends with the process
		text, _ := bufio.NewReader(c.Stdin).ReadString('\n') // EOF without input yields ""
		typed <- strings.TrimSpace(text)
	}()
	select {
	case <-ctx.Done():
		return "", errors.New("interrupted; nothing was changed")
	case text := <-typed:
		if text == "" {
			fmt.Fprintln(c.Stderr)
			return "", ErrNoAnswer
		}
		return text, nil
	}
}
