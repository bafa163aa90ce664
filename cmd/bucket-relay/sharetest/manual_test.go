//go:build shares && linux

package sharetest

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var (
	fstabBlock  = regexp.MustCompile("(?s)```fstab\n(.*?)```")
	commandLine = regexp.MustCompile(`(?m)^\$ (.*)`)
)

// TestManual follows deploy/manual/tasks/shares.md, with the systemd services and the default waits.
func TestManual(t *testing.T) {
	t.Cleanup(func() {
		if t.Failed() {
			output, err := exec.Command("sh", "-c", "bucket-relay spools; journalctl -o cat -n 40 -u 'bucket-relay*'").CombinedOutput()
			t.Logf("the services (error %v):\n%s", err, output)
		}
	})
	put(t, "/export", files{"scans/scan.pdf": "1", "runs/May/run.csv": "2"})
	must(t, execute("sh", "-ec", `exfatlabel "$0" PHOTOS; losetup --find "$0"`, newDisk(t, exfat)))
	must(t, execute("bucket-relay", "init", "--advertise", "127.0.0.1", "--subdirectories", "--start",
		"--collect", "scans", "--collect", "runs", "--send", "orders", "--send", "photos"))

	commands := followPage(t, "shares.md")
	printed := mustRefuse(t, exec.Command("bucket-relay", "add", "--collect", "orders=/mnt/nas/orders"), printedEach)[1]
	if !slices.Contains(commands, printed) {
		t.Errorf("the page lacks the command that a refused inbox prints: %s", printed)
	}

	t.Parallel() // only now, because the commands have time limits that a busy guest can reach
	put(t, "/srv/relay/out", files{"orders/first.csv": "3", "photos/a.jpg": "4"})
	awaitFiles(t, "/export/orders", files{"first.csv": "3"})
	awaitFiles(t, "/mnt/usb/photos", files{"a.jpg": "4"})

	// The sandboxes of both services must follow the host's mounts.
	must(t, syscall.Unmount("/mnt/nas", syscall.MNT_DETACH))
	put(t, "/srv/relay/out/orders", files{"second.csv": "5"})
	await(t, "a report of the missing mount", func() (bool, string) {
		log, err := exec.Command("journalctl", "-o", "cat", "-u", "bucket-relay-each@orders").Output()
		return strings.Contains(string(log), "not mounted"), fmt.Sprint(string(log), err)
	})
	must(t, execute("mount", "/mnt/nas"))
	awaitFiles(t, "/export/orders", files{"first.csv": "3", "second.csv": "5"})
	awaitFiles(t, "/srv/relay/in/scans", files{"scan.pdf": "1"})
	awaitFiles(t, "/srv/relay/in/runs", files{"May/run.csv": "2"})
	awaitFiles(t, "/export/scans", nil)
}

// followPage writes a page's mounts to /etc/fstab, and runs and returns its commands.
func followPage(t *testing.T, file string) (commands []string) {
	t.Helper()
	page, err := os.ReadFile(file)
	must(t, err)
	var fstab []byte
	for _, block := range fstabBlock.FindAllSubmatch(page, -1) {
		fstab = append(fstab, block[1]...)
	}
	must(t, os.WriteFile("/etc/fstab", fstab, 0o644))
	for _, line := range commandLine.FindAllSubmatch(page, -1) {
		command := string(line[1])
		output, err := exec.Command("sh", "-c", "cd /; "+command).CombinedOutput()
		if err != nil && !strings.Contains(string(output), "passed, 1 failed") { // selftest rejects an inbox on a share
			t.Fatalf("%s: %v\n%s", command, err, output)
		}
		commands = append(commands, command)
	}
	return commands
}
