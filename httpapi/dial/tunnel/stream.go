package tunnel

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

const (
	frameHeader = 2
	// requestBuffer holds the largest TLS record. Responses are short, so their buffer is smaller.
	requestBuffer, responseBuffer = 16 << 10, 4 << 10
	// progressDelay is how long received bytes may go without a response before a progress frame
	// reports them. It is below the shortest timeout of a sender.
	progressDelay = 400 * time.Millisecond
	// linger lets a caller read the last response. Closing with unread data would discard it.
	linger = 500 * time.Millisecond
	// maxSilence ends a tunnel whose two ends have both disappeared. Live ends close theirs much sooner.
	maxSilence = time.Hour
	// tlsHandshake is the first byte of a TLS connection.
	tlsHandshake = 0x16
)

// errClosedEarly replaces io.EOF before the first byte, which a TLS client would take for a peer
// without encryption.
var errClosedEarly = errors.New("the tunnel was closed before the inbox responded")

// stream is the caller's end of a connected tunnel. It writes plain bytes and reads frames.
type stream struct {
	net.Conn
	timing     *dial.Conn // wraps this stream
	onProgress func()     // may be nil; set before the first Read
	left       int        // unread bytes of the current frame
	started    bool       // a byte has been read
}

// newStream returns the caller's end of the tunnel on conn.
func newStream(conn net.Conn, r dial.Relay) *stream {
	s := &stream{Conn: conn}
	r.Reports = true
	s.timing = dial.Through(s, r)
	return s
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) {
	for s.left == 0 {
		var header [frameHeader]byte
		if _, err := io.ReadFull(s.Conn, header[:]); err != nil {
			if !s.started {
				return 0, errClosedEarly
			}
			return 0, err
		}
		s.left = int(binary.BigEndian.Uint16(header[:]))
		if s.left == 0 {
			s.timing.Progress()
			if s.onProgress != nil {
				s.onProgress()
			}
		}
	}
	n, err := s.Conn.Read(p[:min(len(p), s.left)])
	s.left -= n
	s.started = true
	return n, err
}

// Close implements net.Conn.
func (s *stream) Close() error {
	dial.Abort(s.Conn)
	return nil
}

// NetConn returns the wrapped connection.
func (s *stream) NetConn() net.Conn { return s.Conn }

// relay is the far end of a connected tunnel. It copies the caller's bytes to a target, and returns
// the target's bytes in frames.
type relay struct {
	caller, target net.Conn
	silence        *time.Timer
	progress       *time.Timer
	unreported     atomic.Bool    // bytes have arrived since the last frame, and the timer "progress" runs
	writing        longlock.Mutex // held while a frame is written
}

// serve relays between caller and target until one of them closes, and then closes both. The caller
// must start with a TLS handshake, unless target is an enclosedPipe. Any other collector would judge a
// plain request by its source address, which is the gateway's.
func serve(caller, target net.Conn) {
	r := &relay{caller: caller, target: target}
	r.silence = time.AfterFunc(maxSilence, r.close)
	r.progress = time.AfterFunc(maxSilence, r.report)
	if timing := dial.Of(target); timing != nil {
		if next, ok := timing.Conn.(*stream); ok {
			next.onProgress = r.recordProgress
		}
	}
	requestsEnded := make(chan struct{})
	go func() {
		defer close(requestsEnded)
		r.copyRequests()
		r.close()
	}()
	r.copyResponses()
	select {
	case <-requestsEnded:
	case <-time.After(linger):
		r.close()
		<-requestsEnded
	}
	r.silence.Stop()
	r.progress.Stop()
}

func (r *relay) close() {
	dial.Abort(r.caller)
	_ = r.target.Close() // the copying sees the error
}

// copyRequests returns when the caller closes. If the target stops reading, the rest is discarded,
// because the target's last response may still be on its way.
func (r *relay) copyRequests() {
	buf := make([]byte, requestBuffer)
	isTargetReading := true
	for needsHandshake := !isEnclosed(r.target); ; needsHandshake = false {
		n, err := r.caller.Read(buf)
		if n == 0 || (needsHandshake && buf[0] != tlsHandshake) {
			return
		}
		if isTargetReading {
			r.recordProgress()
			if _, err := r.target.Write(buf[:n]); err != nil {
				isTargetReading = false
			}
		}
		if err != nil {
			return
		}
	}
}

func (r *relay) copyResponses() {
	buf := make([]byte, frameHeader+responseBuffer)
	for {
		n, err := r.target.Read(buf[frameHeader:])
		if n > 0 {
			r.unreported.Store(false)
			binary.BigEndian.PutUint16(buf, uint16(n))
			err = errors.Join(err, r.writeFrame(buf[:frameHeader+n]))
		}
		if err != nil {
			return
		}
	}
}

func (r *relay) writeFrame(frame []byte) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.silence.Reset(maxSilence)
	_, err := r.caller.Write(frame)
	return err
}

// recordProgress schedules a progress frame. A prompt response makes the frame unnecessary.
func (r *relay) recordProgress() {
	if !r.unreported.Swap(true) {
		r.progress.Reset(progressDelay)
	}
}

// report sends a progress frame if one is due. A collector that is reached directly sends none, so
// report repeats while the collector's socket drains. That socket fails if it stalls.
func (r *relay) report() {
	if !r.unreported.Swap(false) || r.writeFrame(make([]byte, frameHeader)) != nil {
		return
	}
	if timing := dial.Of(r.target); timing.Pending() {
		if _, reports := timing.Conn.(*stream); !reports {
			r.recordProgress()
		}
	}
}
