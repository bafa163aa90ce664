package transfer

import "time"

// This file holds all timeouts of a Client. They are the values for a LAN. Package dial restarts them
// on progress and lengthens them on slow links.

const (
	// dialTimeout limits the TCP handshake.
	dialTimeout = 500 * time.Millisecond
	// continueTimeout is how long a PUT waits for 100 Continue, which a collector may not support.
	continueTimeout = time.Second
	// stallTimeout is how long a body may make no progress.
	stallTimeout = 5 * time.Second
	// firstByteTimeout is the response timeout of an empty file, and of most requests without a file.
	firstByteTimeout = 5 * time.Second
	// takeoverTimeout is the response timeout of TakeOver. It covers spool.TakeoverTime and the syncs that follow.
	takeoverTimeout = time.Minute
	// pingTimeout is the response timeout of Ping. It also applies to the TLS handshake.
	pingTimeout = time.Second
	// perPart is added to a batch's response timeout for each file, in addition to the time for its
	// bytes. A slow disk manages about 100 syncs per second.
	perPart = 10 * time.Millisecond
	// diskRate is the assumed write rate of a collector's disk, in bytes per second.
	diskRate = 8 << 20
)

// receiptTimeout returns the response timeout for a body of size bytes, which the collector syncs to disk
// before it responds.
func receiptTimeout(size int64) time.Duration {
	return firstByteTimeout + time.Duration(float64(size)/diskRate*float64(time.Second))
}
