package patch

import "errors"

var (
	// ErrNoGain is returned by Encode when the target itself is about as cheap to send as a patch.
	ErrNoGain = errors.New("a patch would save too little")
	// ErrBase is returned when the base cannot be read, or is not the version that the patch needs.
	ErrBase = errors.New("the base of the patch is not available")
	// ErrMalformed is returned for a patch that is damaged, or that was not made for this base and target.
	ErrMalformed = errors.New("malformed patch")
)
