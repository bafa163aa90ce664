//go:build wine && linux

package windowstest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

// The parent process of a shortcut's command is called explorer.exe. A copy of the program plays that part.
func TestCommandRunsFromAShortcut(t *testing.T) {
	t.Parallel()
	dir := sharedPC.TempDir(t)
	put(t, dir, "explorer.exe", contentOf(windowsRelay))
	put(t, dir, "relay.exe", contentOf(windowsRelay))
	put(t, dir, "in/click", "")
	put(t, dir, "out/.keep", "")
	cmd := sharedPC.Command(filepath.Join(dir, "explorer.exe"), "each", "in", "--out", "out", "--", `.\relay.exe`, "version")
	cmd.Dir = dir
	explorer := wine.Start(t, cmd)
	await(t, "the version", func() (bool, string) {
		return strings.Contains(contentOf(filepath.Join(dir, "out", "click")), "windows/amd64"), explorer.Output()
	})
}

func TestJoinAsksForTheInvitationOnAConsole(t *testing.T) {
	t.Parallel()
	screen, terminal := openTerminal(t)
	cmd := relay(sharedPC, "join", "--config", sharedPC.Path(filepath.Join(sharedPC.TempDir(t), "relay.yaml")))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }() // the kill is the expected end
	if err := screen.SetReadDeadline(time.Now().Add(wine.WaitLimit)); err != nil {
		t.Fatal(err)
	}
	for shown := ""; !strings.Contains(shown, "Ctrl-Z"); {
		var buffer [1024]byte
		n, err := screen.Read(buffer[:])
		if err != nil {
			t.Fatalf("the console shows %q: %v", shown, err)
		}
		shown += string(buffer[:n])
	}
}

// openTerminal returns both ends of a pseudo-terminal, which Wine presents as a console.
func openTerminal(t *testing.T) (screen, terminal *os.File) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	must(err)
	screen = os.NewFile(uintptr(fd), "screen")
	must(unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	must(err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	t.Cleanup(func() { _, _ = screen.Close(), terminal.Close() })
	return screen, terminal
}
