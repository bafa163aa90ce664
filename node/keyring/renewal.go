package keyring

import (
	"errors"
	"time"
)

// ErrNotRenewal is returned for a token that cannot take the place of a site's current token.
var ErrNotRenewal = errors.New("the new token has another id or name than the current token")

// CheckRenewal returns ErrToken or ErrNotRenewal unless next is a renewal of current. A member can thus change a
// site's rights and its network key, but not its name.
func CheckRenewal(current, next string) error {
	old, _, _, err := readToken(current)
	if err != nil {
		return err
	}
	t, _, _, err := readToken(next)
	if err != nil {
		return err
	}
	if t.ID != old.ID || t.Holder != old.Holder {
		return ErrNotRenewal
	}
	return nil
}

// TokenInEffect chooses between the token that an operator has configured and the last one from a member. The
// renewed token wins unless it is not a renewal of the configured token, or has expired and does so earlier.
// A site never returns to the network key that it has left, because that network key may be stolen.
func TokenInEffect(configured, renewed string, now time.Time) string {
	if CheckRenewal(configured, renewed) != nil {
		return configured
	}
	first, _, _, _ := readToken(configured) // CheckRenewal has read both
	if t, _, _, _ := readToken(renewed); t.Key == first.Key && now.After(t.Expires) && first.Expires.After(t.Expires) {
		return configured
	}
	return renewed
}
