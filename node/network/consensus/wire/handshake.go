package wire

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// handshake begins every connection and ensures that raft requests reach only the intended node.
// Addresses can be reassigned to other nodes and nodes can move to other networks, and raft checks
// neither. The handshake does not authenticate the peer.
//
//	dialler → listener   "BRraft" · version (1 byte) · 3 × ( length (1 byte) · bytes ):
//	                     network id, empty if unknown · listener's id · dialler's id
//	listener → dialler   reply (1 byte)
//
// The dialler sends its first request without waiting for the reply. A listener that rejects the
// handshake replies and closes the connection without reading further.
//
// After the first generation, the network id has the suffix "@GENERATION".
type handshake struct {
	network, to, from string
	generation        uint64
}

const (
	handshakeMagic   = "BRraft"
	handshakeVersion = 1
)

// reply is the listener's response to a handshake. The values must never be changed or reused.
type reply byte

const (
	accepted        reply = 0
	otherNode       reply = 1
	otherNetwork    reply = 2
	otherVersion    reply = 3
	otherGeneration reply = 4
)

// Reasons for rejecting a connection.
var (
	errOtherNode       = errors.New("the address now belongs to another node")
	errOtherNetwork    = errors.New("the nodes belong to different networks")
	errOtherVersion    = errors.New("unsupported raft handshake version")
	errOtherGeneration = errors.New("the nodes belong to different generations of the network")
	errNoHandshake     = errors.New("not a raft connection")
)

func (r reply) err() error {
	switch r {
	case accepted:
		return nil
	case otherNode:
		return errOtherNode
	case otherNetwork:
		return errOtherNetwork
	case otherVersion:
		return errOtherVersion
	case otherGeneration:
		return errOtherGeneration
	}
	return fmt.Errorf("unknown handshake reply %d", byte(r))
}

func readReply(r io.Reader) error {
	var b [1]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return err
	}
	if err := reply(b[0]).err(); err != nil {
		return fmt.Errorf("connection rejected: %w", err)
	}
	return nil
}

func (h handshake) encode() []byte {
	b := append([]byte(handshakeMagic), handshakeVersion)
	network := h.network
	if h.generation > 0 {
		network += "@" + strconv.FormatUint(h.generation, 10)
	}
	for _, s := range []string{network, h.to, h.from} {
		b = append(b, byte(len(s)))
		b = append(b, s...)
	}
	return b
}

// readHandshake reads exactly one handshake from r. After errNoHandshake or errOtherVersion, the
// rest of the handshake is unread.
func readHandshake(r io.Reader) (handshake, error) {
	var head [len(handshakeMagic) + 1]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return handshake{}, err
	}
	if string(head[:len(handshakeMagic)]) != handshakeMagic {
		return handshake{}, errNoHandshake
	}
	if head[len(handshakeMagic)] != handshakeVersion {
		return handshake{}, errOtherVersion
	}
	var h handshake
	for _, s := range []*string{&h.network, &h.to, &h.from} {
		var length [1]byte
		if _, err := io.ReadFull(r, length[:]); err != nil {
			return handshake{}, err
		}
		b := make([]byte, length[0])
		if _, err := io.ReadFull(r, b); err != nil {
			return handshake{}, err
		}
		*s = string(b)
	}
	network, suffix, found := strings.Cut(h.network, "@")
	if !found {
		return h, nil
	}
	generation, err := strconv.ParseUint(suffix, 10, 64)
	if err != nil || generation == 0 || suffix != strconv.FormatUint(generation, 10) {
		return handshake{}, errNoHandshake
	}
	h.network = network
	h.generation = generation
	return h, nil
}

// replyFor returns the reply to h from a listener with the given node and network ids.
func (h handshake) replyFor(node, network string) reply {
	if h.to != node {
		return otherNode
	}
	if h.network != "" && network != "" && h.network != network {
		return otherNetwork
	}
	return accepted
}
