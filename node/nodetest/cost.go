package nodetest

// The IP bytes of one failed attempt of a client node, in both directions. They were measured on an emulated
// link and rounded up. Tests in simulated time add them up over a day.
const (
	UnansweredBytes      = 540  // a connect that gets no response, with its retransmissions
	HandshakeBytes       = 7000 // opening and closing a TLS connection
	FailedHandshakeBytes = 4500 // a TLS handshake that ends at a certificate
	RejectionBytes       = 900  // a request without a file, and its rejection
	KeepAliveBytes       = 104  // a TCP keep-alive, which an idle connection sends every two minutes
)
