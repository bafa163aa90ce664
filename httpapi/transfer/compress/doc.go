// Package compress compresses the HTTP/1.1 connections between uploaders and collectors. It sits
// between net/http and TLS, or between net/http and TCP, so it covers headers and receipts too, and
// each request refers to the earlier ones on its connection.
//
// A [Listener] accepts both compressed and ordinary connections. On the sending side, a [Peer]
// decides for one address whether a connection is compressed. The package does not dial, retry
// requests or change what HTTP sees: both ends read exactly the bytes that the other end wrote.
//
// # Negotiation
//
// The client sends the preface, followed at once by the frames of its first request:
//
//	RELAY-COMPRESS/1\r\n\r\n
//
// A Listener replies with the byte 0x01 and then sends frames too. If it holds too many compressed
// connections, it replies 0x02 and closes the connection. To any other HTTP server the preface is a
// malformed request line, so it responds 400 without calling a handler. In both cases the client
// gets [ErrDeclined] and repeats the request on an ordinary connection.
//
// # Frames
//
// A frame starts with a uvarint, n<<2 | kind:
//
//	kind  name      what follows                        meaning
//	0     stored    n bytes                             data
//	1     deflated  uvarint size, and n bytes (n<size)  size bytes of data, as one DEFLATE stream (RFC 1951)
//	2     secret    n bytes                             replaces the connection's secret
//	3     insert    nothing                             the secret belongs at offset n of the next data frame
//
// A frame holds 1 to 32,768 bytes of data. The dictionary of a DEFLATE stream is the last 32,768
// bytes of data in the same direction. The secret is the Authorization line of a request. It is not
// data, so it never enters the dictionary.
package compress
