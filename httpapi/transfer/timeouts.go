package transfer

import "time"

// This file holds all timeouts of a Client. They are the values for a LAN. Package dial restarts them
// on progress and lengthens them on slow links.

const (
	// continueTimeout is how long a PUT waits for 100 Continue, which a collector may not support.
	continueTimeout = time.Second
	// pingTimeout is the response timeout of Ping. It also applies to the TLS handshake.
	pingTimeout = time.Second
	// perPart is added to a batch's response timeout for each file, in addition to the time for its
	// bytes. A slow disk manages about 100 syncs per second.
	perPart = 10 * time.Millisecond
)

// timeouts holds the timeouts that tests change.
type timeouts struct {
	dial      time.Duration // for the TCP handshake
	expect    time.Duration // for 100 Continue
	firstByte time.Duration // for the response to an empty file
	stall     time.Duration // for a body that makes no progress
	diskRate  int64         // the assumed write rate of a collector's disk, in bytes per second
}

var defaultTimeouts = timeouts{dial: 500 * time.Millisecond, expect: continueTimeout, firstByte: 5 * time.Second, stall: 5 * time.Second, diskRate: 8 << 20}

// response returns the response timeout for a body of size bytes, which the collector syncs to disk
// before it responds.
func (t timeouts) response(size int64) time.Duration {
	return t.firstByte + time.Duration(float64(size)/float64(t.diskRate)*float64(time.Second))
}
