package login

import (
	"crypto/sha256"
	"maps"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Limits of different wrong passwords for one user from one source. People mistype, so many are allowed at once.
// An attacker does not stop trying, so only few are allowed after that.
const (
	maxFailureBurst   = 50
	failuresPerSecond = 0.5
	sourceFactor      = 5    // both limits are this much higher for all users together from one source
	maxBuckets        = 4096 // exceeded by one at most
)

// guessLimiter limits how many wrong passwords may come from a source (sourceOf). It does not count by
// user alone: then anybody could lock out a user by sending wrong passwords. All methods may be called
// concurrently.
type guessLimiter struct {
	mu      sync.Mutex               // guards buckets
	buckets map[string]*rate.Limiter // by bucketKeys; each failure takes a token out of two buckets
}

func newGuessLimiter() *guessLimiter { return &guessLimiter{buckets: make(map[string]*rate.Limiter)} }

// mayTry reports whether a password for user may be checked now if it comes from source.
func (l *guessLimiter) mayTry(source, user string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key := range bucketKeys(source, user) {
		if b := l.buckets[key]; b != nil && b.TokensAt(now) < 1 {
			return false
		}
	}
	return true
}

// isFailing reports whether wrong passwords have come from source lately, which means that its bucket is
// not full. It takes 0.4 s to refill for each failure.
func (l *guessLimiter) isFailing(source string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.buckets[source]
	return b != nil && b.TokensAt(time.Now()) < float64(b.Burst())
}

// addFailure counts a wrong password for user that came from source.
func (l *guessLimiter) addFailure(source, user string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.evictLocked(now)
	for key, factor := range bucketKeys(source, user) {
		b := l.buckets[key]
		if b == nil {
			b = rate.NewLimiter(rate.Limit(failuresPerSecond*factor), int(maxFailureBurst*factor))
			l.buckets[key] = b
		}
		b.AllowN(now, 1)
	}
}

// bucketKeys returns the keys of the two buckets for a login, and by how much the limits of each are
// multiplied. The key has a digest of the user's name, since the name may be long.
func bucketKeys(source, user string) map[string]float64 {
	sum := sha256.Sum256([]byte(user))
	return map[string]float64{source + "\x00" + string(sum[:]): 1, source: sourceFactor}
}

// evictLocked deletes buckets if there are maxBuckets: first all full ones, which are as good as new,
// then any others until at most half of maxBuckets are left.
func (l *guessLimiter) evictLocked(now time.Time) {
	if len(l.buckets) < maxBuckets {
		return
	}
	maps.DeleteFunc(l.buckets, func(_ string, b *rate.Limiter) bool { return b.TokensAt(now) >= float64(b.Burst()) })
	for key := range l.buckets {
		if len(l.buckets) <= maxBuckets/2 {
			return
		}
		delete(l.buckets, key)
	}
}

// sourceOf returns the name under which guessLimiter counts the logins from an address. All loopback
// addresses are one source. So are all addresses of an IPv6 network of 64 bits, since one host may have all
// of them. What is not an IP address is its own source.
func sourceOf(host string) string {
	addr, err := netip.ParseAddr(host)
	switch {
	case err != nil:
		return host
	case addr.Unmap().IsLoopback():
		return "loopback"
	case addr.Unmap().Is4():
		return addr.Unmap().String()
	}
	return netip.PrefixFrom(addr.WithZone(""), 64).Masked().String()
}
