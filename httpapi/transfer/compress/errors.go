package compress

import "errors"

var (
	// ErrDeclined is returned by a client connection when the server has declined compression. The
	// server has processed no request from that connection, so the request can be repeated.
	ErrDeclined = errors.New("the server declined a compressed connection")
	// ErrMalformed is returned by Read when the peer has sent an invalid frame. The connection is
	// unusable afterwards.
	ErrMalformed = errors.New("malformed frame on a compressed connection")
)
