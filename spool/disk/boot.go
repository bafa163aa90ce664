package disk

import (
	"os"
	"strings"
)

// BootID returns a text that changes when the machine restarts, or "" if the system has none. Unsynced data is lost only
// together with a change of this text.
func BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
