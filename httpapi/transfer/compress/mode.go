package compress

import "fmt"

// Mode says when a sender compresses its connections. The zero value means Auto.
type Mode string

// The modes.
const (
	Auto   Mode = "auto"   // on links that are distant or slow; see [Peer]
	Never  Mode = "never"  // on no link
	Always Mode = "always" // on every link whose collector supports it
)

// ParseMode returns the mode with the given name.
func ParseMode(name string) (Mode, error) {
	switch m := Mode(name); m {
	case Auto, Never, Always:
		return m, nil
	}
	return "", fmt.Errorf("%q is not a compression mode; use auto, never or always", name)
}

// WithRate returns the mode for a sender that is limited to bytesPerSecond, or unlimited if that is
// 0. A low limit turns Auto into Always, because it shows that bandwidth is scarce.
func (m Mode) WithRate(bytesPerSecond int64) Mode {
	if m != Never && bytesPerSecond > 0 && bytesPerSecond < SlowRate {
		return Always
	}
	return m
}
