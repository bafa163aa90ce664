package keyring

import (
	"crypto/rand"
	"errors"

	"golang.org/x/crypto/chacha20poly1305"
)

// A sealed (encrypted) packet has this format:
//
//	0xbe | network key ID (4) | nonce (24) | ciphertext and tag
//
// The first five bytes are authenticated. No memberlist packet begins with 0xbe. XChaCha20's random
// nonces have no practical usage limit. Memberlist's own AES-GCM allows 2^32 packets across all
// nodes, which a thousand nodes reach in days.
const (
	sealedPacket = 0xbe
	packetHead   = 1 + len(KeyID{})
	// PacketOverhead is the number of bytes that Seal adds to a packet.
	PacketOverhead = packetHead + chacha20poly1305.NonceSizeX + chacha20poly1305.Overhead
)

// ErrPacket is returned for a packet that was not sealed with a network key of the ring.
var ErrPacket = errors.New("the packet is not from a member of this network")

// Seal encrypts a packet with a network key that the receiver has. known is the ID of that network
// key. If the ring lacks it, Seal uses the oldest network key, which most nodes have.
func (r *Ring) Seal(packet []byte, known KeyID) []byte {
	m := r.find(known)
	if m == nil {
		m = &r.keys[len(r.keys)-1]
	}
	out := make([]byte, packetHead+chacha20poly1305.NonceSizeX, PacketOverhead+len(packet))
	out[0] = sealedPacket
	copy(out[1:], m.id[:])
	_, _ = rand.Read(out[packetHead:]) // never fails, see crypto/rand
	return m.packets.Seal(out, out[packetHead:], packet, out[:packetHead])
}

// IsSealed reports whether a packet is marked as sealed.
func IsSealed(packet []byte) bool { return len(packet) > 0 && packet[0] == sealedPacket }

// Open decrypts a sealed packet in place. It returns ErrPacket if no network key of the ring
// authenticates the packet.
func (r *Ring) Open(packet []byte) ([]byte, error) {
	if !IsSealed(packet) || len(packet) < PacketOverhead {
		return nil, ErrPacket
	}
	m := r.find(KeyID(packet[1:packetHead]))
	if m == nil {
		return nil, ErrPacket
	}
	nonce := packet[packetHead : packetHead+chacha20poly1305.NonceSizeX]
	sealed := packet[packetHead+chacha20poly1305.NonceSizeX:]
	plain, err := m.packets.Open(sealed[:0], nonce, sealed, packet[:packetHead])
	if err != nil {
		return nil, ErrPacket
	}
	return plain, nil
}
