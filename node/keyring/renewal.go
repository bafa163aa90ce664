package keyring

import (
	"errors"
	"time"
)

// ErrNotRenewal is returned for a token that cannot take the place of a site's current token.
var ErrNotRenewal = errors.New("the new token has another id, name or network key than the current token")

// CheckRenewal returns ErrToken or ErrNotRenewal unless next is a renewal of current. A member can thus change a
// site's rights, but neither its name nor the members that it trusts.
func CheckRenewal(current, next string) error {
	old, _, oldCA, err := readToken(current)
	if err != nil {
		return err
	}
	t, _, ca, err := readToken(next)
	if err != nil {
		return err
	}
	if t.ID != old.ID || t.Holder != old.Holder || t.Key != old.Key || !ca.Equal(oldCA) {
		return ErrNotRenewal
	}
	return nil
}

// TokenInEffect chooses between the token that an operator has configured and the last one from a member. The
// renewed token wins unless it is not a renewal of the configured token, or has expired and does so earlier.
func TokenInEffect(configured, renewed string, now time.Time) string {
	if CheckRenewal(configured, renewed) != nil {
		return configured
	}
	first, _, _, _ := readToken(configured) // CheckRenewal has read both
	if t, _, _, _ := readToken(renewed); now.After(t.Expires) && first.Expires.After(t.Expires) {
		return configured
	}
	return renewed
}
