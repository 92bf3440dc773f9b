package socket

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"limpet/internal/platform"
)

// This file models Linux's TCP on a link, packet by packet. Package sim is too kind for that: it has no congestion
// control, and its acknowledgements are never late. The model has cubic, selective and delayed acknowledgements, and a
// router that drops what does not fit. Jitter and loss hit each packet in both directions, and packets stay in order.

const (
	tick         = time.Millisecond
	segmentBytes = MaxSegmentBytes - 12 // without TCP's timestamps
	frameBytes   = MaxSegmentBytes + 54
	recordBytes  = 16 << 10 // TLS writes no more at once
	sendBuffer   = 4 << 20

	ackDelay   = 40 * time.Millisecond
	resendTime = 200 * time.Millisecond // for a loss that no later packet reveals
)

// link has the properties of a path.
type link struct {
	mbit      float64
	roundTrip time.Duration // the shortest
	queue     time.Duration // the longest wait in the router
	jitter    time.Duration // the mean of an exponential delay in each direction
	loss      float64
}

func (l link) String() string {
	return fmt.Sprintf("{%.1f Mbit/s, round trip %v, queue %v, jitter %v, loss %.2f %%}",
		l.mbit, l.roundTrip, l.queue, l.jitter, 100*l.loss)
}

// path is a link with its traffic.
type path struct {
	link
	senders []*sender
	isPlain bool    // they are not paced
	upload  *sender // of another program, which is never paced; may be nil
	now     time.Duration

	// Each kind of chance has its own source, so that a paced and a plain transfer lose the same packets.
	losses, chances *rand.Rand

	routerFree, lastPacket, lastAck time.Duration
}

func newPath(seed uint64, senders ...*sender) *path {
	return &path{senders: senders, losses: rand.New(rand.NewPCG(seed, 1)), chances: rand.New(rand.NewPCG(seed, 2))}
}

// run returns the bytes that are acknowledged in so much time, and how long a message would wait in the router at each
// tick.
func (p *path) run(length time.Duration) (bytes int64, waits []time.Duration) {
	for end := p.now + length; p.now < end; p.now += tick {
		for _, s := range p.senders {
			before := s.acknowledged
			s.step(p, p.isPlain)
			bytes += s.acknowledged - before
		}
		if p.upload != nil {
			p.upload.step(p, true)
		}
		waits = append(waits, max(p.routerFree-p.now, 0))
	}
	return bytes, waits
}

// runBesideUpload is like run, while another program sends through the same router as much as TCP allows.
func (p *path) runBesideUpload(length time.Duration) (bytes int64, waits []time.Duration) {
	p.upload = newSender(0, p.now)
	defer func() { p.upload = nil }()
	return p.run(length)
}

func (p *path) delay() time.Duration {
	return p.roundTrip/2 + time.Duration(p.chances.ExpFloat64()*float64(p.jitter))
}

// carry returns when a packet arrives that is sent now.
func (p *path) carry(bytes int64) (arrives time.Duration, isLost bool) {
	if p.losses.Float64() < p.loss || p.routerFree-p.now > p.queue {
		return max(p.lastPacket, p.now+p.roundTrip/2), true
	}

	bits := 8 * float64(bytes+frameBytes-segmentBytes)
	p.routerFree = max(p.routerFree, p.now) + time.Duration(bits/p.mbit*float64(time.Microsecond))
	p.lastPacket = max(p.lastPacket, p.routerFree+p.delay())
	return p.lastPacket, false
}

type packet struct {
	from, to      int64
	sent, arrives time.Duration
	isLost        bool
}

// ack reports on the packets before a number.
type ack struct {
	before  int
	arrives time.Duration
}

// sender is one connection, with its writer and its receiver.
type sender struct {
	// After requestBytes, the writer waits for an answer, and only its bursts are paced. 0 is an endless transfer.
	requestBytes int64
	sleepsUntil  time.Duration // the writer
	movedAt      time.Duration
	burst        burst
	window       window
	recordEnd    int64 // of the write that is under way
	isPaced      bool  // that write

	written, sent, acknowledged int64
	packets                     []packet // all that were sent
	arrived, answered, known    int      // numbers of packets: at the receiver, in its acks, in acks that have arrived
	acks                        []ack
	lost                        []packet        // to send again
	received                    map[int64]int64 // the ends of packets after a gap, by their start

	smoothed, shortest time.Duration
	cubic
}

func newSender(requestBytes int64, begins time.Duration) *sender {
	return &sender{
		requestBytes: requestBytes, sleepsUntil: begins, window: firstWindow,
		received: map[int64]int64{}, shortest: time.Hour, cubic: cubic{packets: 10},
	}
}

// step lets one tick pass.
func (s *sender) step(p *path, isPlain bool) {
	s.receive(p)
	s.takeAcks(p.now)
	s.write(p.now, isPlain)
	s.transmit(p)
}

// write does what TLS and remoteConn.Write do.
func (s *sender) write(now time.Duration, isPlain bool) {
	for now >= s.sleepsUntil && s.written-s.acknowledged < sendBuffer {
		if s.requestBytes > 0 && s.written%s.requestBytes == 0 && s.acknowledged < s.written {
			return
		}
		if s.written == s.recordEnd {
			s.beginRecord(isPlain)
		}

		end := s.recordEnd
		if s.isPaced && !s.window.hasRoom(end) {
			s.window = s.window.next(s.flight(), s.written, time.Unix(0, 0).Add(now))
			end = min(end, s.window.limit)
		}
		if end == s.written {
			s.sleepsUntil = now + pollPause(now-s.movedAt)
			return
		}
		s.written = end
		s.movedAt = now
	}
}

func (s *sender) beginRecord(isPlain bool) {
	s.recordEnd += recordBytes
	if s.requestBytes > 0 {
		s.burst.messageStart = s.written - s.written%s.requestBytes
		s.recordEnd = min(s.recordEnd, s.burst.messageStart+s.requestBytes)
	}

	s.burst.acknowledged = s.acknowledged
	needsWindow := s.requestBytes == 0 || s.burst.includes(s.recordEnd)
	s.isPaced = needsWindow && !isPlain
	if !s.isPaced {
		s.window.cancelProbe()
	}
}

func (s *sender) flight() platform.Flight {
	return platform.Flight{
		Unacknowledged: int(s.written - s.acknowledged), CongestionWindow: int(s.cubic.packets) * segmentBytes,
		RoundTrip: s.smoothed, ShortestRoundTrip: s.shortest,
	}
}

func (s *sender) transmit(p *path) {
	for len(s.packets)-s.known < int(s.cubic.packets) {
		next := packet{from: s.sent, to: min(s.sent+segmentBytes, s.written)}
		switch {
		case len(s.lost) > 0:
			next, s.lost = s.lost[0], s.lost[1:]
		case s.sent < s.written:
			s.sent = next.to
		default:
			return
		}

		next.sent = p.now
		next.arrives, next.isLost = p.carry(next.to - next.from)
		s.packets = append(s.packets, next)
	}
	s.limitedUntil = len(s.packets)
}

// receive acknowledges every second packet at once, and so each one that follows a gap.
func (s *sender) receive(p *path) {
	answer := func() {
		p.lastAck = max(p.lastAck, p.now+p.delay())
		s.acks = append(s.acks, ack{s.arrived, p.lastAck})
		s.answered = s.arrived
	}

	for s.arrived < len(s.packets) && s.packets[s.arrived].arrives <= p.now {
		s.arrived++
		if !s.packets[s.arrived-1].isLost && s.arrived-s.answered >= 2 && p.chances.Float64() >= p.loss {
			answer()
		}
	}
	if s.answered < s.arrived {
		last := s.packets[s.arrived-1]
		patience := ackDelay
		if last.isLost || s.arrived-s.answered >= 2 {
			patience = resendTime
		}
		if p.now >= last.arrives+patience {
			answer()
		}
	}
}

func (s *sender) takeAcks(now time.Duration) {
	for ; len(s.acks) > 0 && s.acks[0].arrives <= now; s.acks = s.acks[1:] {
		if first := s.packets[s.known]; !first.isLost {
			s.noteRoundTrip(now - first.sent)
		}

		for ; s.known < s.acks[0].before; s.known++ {
			if p := s.packets[s.known]; p.isLost {
				s.lost = append(s.lost, p)
				s.shrink(s.known, len(s.packets), now)
			} else {
				s.noteReceived(p)
				s.grow(s.known, s.shortest, now)
			}
		}
	}
}

func (s *sender) noteReceived(p packet) {
	if p.from > s.acknowledged {
		s.received[p.from] = p.to
		return
	}

	for s.acknowledged = p.to; s.received[s.acknowledged] != 0; {
		from := s.acknowledged
		s.acknowledged = s.received[from]
		delete(s.received, from)
	}
}

func (s *sender) noteRoundTrip(sample time.Duration) {
	if s.smoothed == 0 {
		s.smoothed = sample
	}
	s.smoothed += (sample - s.smoothed) / 8
	s.shortest = min(s.shortest, sample)
}

// cubic is the congestion window of RFC 9438.
type cubic struct {
	packets      float64
	peak, reno   float64 // peak is 0 before the first loss
	shrunkAt     time.Duration
	recoversAt   int // the packets before this number were sent before the last loss was known
	limitedUntil int // the window grows only by packets before this number, since later ones have not filled it
}

func (c *cubic) shrink(number, sent int, now time.Duration) {
	if number < c.recoversAt {
		return
	}

	c.peak = c.packets
	c.packets = max(0.7*c.packets, 2)
	c.reno = c.packets
	c.shrunkAt = now
	c.recoversAt = sent
}

func (c *cubic) grow(number int, roundTrip, now time.Duration) {
	switch {
	case number < c.recoversAt || number >= c.limitedUntil:
	case c.peak == 0:
		c.packets++
	default:
		t := (now + roundTrip - c.shrunkAt).Seconds() - math.Cbrt(0.3*c.peak/0.4)
		c.reno += 0.53 / c.packets
		target := max(0.4*t*t*t+c.peak, c.reno, c.packets)
		c.packets += min((target-c.packets)/c.packets, 0.5)
	}
}
