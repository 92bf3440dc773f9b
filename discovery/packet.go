package discovery

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
)

// errPacket means that a packet was not sent by a beacon with the same key.
var errPacket = errors.New("discovery: not a beacon packet of this cluster")

type packetKind uint8

const (
	kindAsk    packetKind = 1
	kindAnswer packetKind = 2
)

const (
	packetMagic   = "lmpt"
	packetVersion = 1
	packetHeader  = len(packetMagic) + 1
	packetSeal    = 12 + 16 // AES-GCM nonce and tag
	// packetBytes is the size of every packet. An answer is not longer than its question. So an
	// attacker gains nothing by having answers sent to somebody else.
	packetBytes   = 512
	packetBody    = packetBytes - packetHeader - packetSeal
	maxAnnounced  = 16  // addresses in one answer
	maxHostLength = 253 // of a DNS name
)

// packet is what beacons send.
type packet struct {
	kind  packetKind
	nonce uint64 // of the question; the answer repeats it
	addrs []string
}

// sealer encrypts and authenticates packets with one key. It may be used concurrently. The nonces
// of the encryption are random; with a few packets a second, their 96 bits are enough for
// centuries.
type sealer struct{ aead cipher.AEAD }

func newSealer(key []byte) (sealer, error) {
	if len(key) != KeySize {
		return sealer{}, fmt.Errorf("beacon key has %d bytes, want %d", len(key), KeySize)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return sealer{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return sealer{aead}, err
}

// seal encodes p in packetBytes bytes; addresses that do not fit are left out:
//
//	offset size
//	     0    4  "lmpt"
//	     4    1  version, 1
//	     5   12  AES-GCM nonce
//	    17    …  encrypted, the five bytes in front authenticated with it:
//	             1  kind: 1 ask, 2 answer
//	             8  nonce of the ask, big-endian
//	             1  number of addresses, then each: 2 length, big-endian, and bytes
//	             …  zeros up to packetBytes in all
//	            16  AES-GCM tag
func (s sealer) seal(p packet) []byte {
	body := make([]byte, 0, packetBody)
	body = append(body, byte(p.kind))
	body = binary.BigEndian.AppendUint64(body, p.nonce)
	body = appendStrings(body, p.addrs, maxAnnounced, packetBody)
	out := make([]byte, packetHeader, packetBytes)
	copy(out, packetMagic)
	out[packetHeader-1] = packetVersion
	return s.aead.Seal(out, nil, body[:packetBody], out)
}

// isPacket reports whether b has the size and the header of a packet.
func isPacket(b []byte) bool {
	return len(b) == packetBytes && string(b[:len(packetMagic)]) == packetMagic && b[packetHeader-1] == packetVersion
}

// open is the inverse of seal.
func (s sealer) open(b []byte) (packet, error) {
	if !isPacket(b) {
		return packet{}, errPacket
	}
	body, err := s.aead.Open(nil, nil, b[packetHeader:], b[:packetHeader])
	if err != nil {
		return packet{}, errPacket
	}
	return decodePacket(body)
}

func decodePacket(body []byte) (packet, error) {
	if len(body) < 10 {
		return packet{}, errPacket
	}
	p := packet{kind: packetKind(body[0]), nonce: binary.BigEndian.Uint64(body[1:])}
	n, rest := int(body[9]), body[10:]
	if p.kind != kindAsk && p.kind != kindAnswer || n > maxAnnounced {
		return packet{}, errPacket
	}
	for range n {
		a, more, ok := cutString(rest)
		if !ok || len(a) > maxHostLength+1+5 {
			return packet{}, errPacket
		}
		p.addrs, rest = append(p.addrs, a), more
	}
	return p, nil
}
