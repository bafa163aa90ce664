package spool

import (
	"fmt"
	"slices"
	"strings"
)

// CheckWindowsPath returns an error if a component of a slash-separated path is a name that Windows cannot store, or
// that its programs could not open. The error wraps ErrName and states the reason. It does not contain the whole name.
// It does not check for control characters, which [CheckName] rejects on every system.
//
// The rules come from "Naming Files, Paths, and Namespaces" in Microsoft's documentation.
func CheckWindowsPath(path string) error {
	for name := range strings.SplitSeq(path, "/") {
		if at := strings.IndexAny(name, `<>:"\|?*`); at >= 0 {
			return fmt.Errorf("%w: Windows does not allow the character %c in a name", ErrName, name[at])
		}
		if strings.HasSuffix(name, ".") || strings.HasSuffix(name, " ") {
			return fmt.Errorf("%w: Windows does not allow a name that ends with a dot or a space", ErrName)
		}
		if device := windowsDevice(name); device != "" {
			return fmt.Errorf("%w: Windows reserves the name %s for a device, with any extension", ErrName, device)
		}
	}
	return nil
}

// windowsDevice returns the device that Windows opens in place of a file, or "".
func windowsDevice(name string) string {
	stem, _, _ := strings.Cut(name, ".")
	stem = strings.ToUpper(strings.TrimRight(stem, " "))
	if slices.Contains([]string{"CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"}, stem) {
		return stem
	}
	isPort := strings.HasPrefix(stem, "COM") || strings.HasPrefix(stem, "LPT")
	if letters := []rune(stem); isPort && len(letters) == 4 && strings.ContainsRune("0123456789¹²³", letters[3]) {
		return stem
	}
	return ""
}
