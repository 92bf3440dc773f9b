package login

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"
)

// passwordCache has the last correct password of each user, and recent wrong ones, so that bcrypt need not check them
// again. It stores no passwords, but their HMACs. All methods may be called concurrently.
type passwordCache struct {
	key [sha256.Size]byte // for the HMACs; random, and never stored

	// mu guards the maps. checkAndCount holds it while it asks the limiter and counts a failure, so that
	// parallel guesses cannot exceed the limit. Lock order: mu before guessLimiter.mu.
	mu      sync.Mutex
	entries map[string]cachedPassword // by user name
	wrong   map[guess]bool            // the guesses that have failed, and were counted
}

// guess is the HMAC of a login: its source, the user's name and bcrypt hash, and the password.
//
// With the hash in it, a failed guess is checked again after a change of the password. With the source in it, the time
// of an answer does not show what other machines have tried.
type guess [sha256.Size]byte

// cachedPassword is a password that bcrypt has found correct.
//
// Invariant: an entry is used only while the user still has the same bcrypt hash. So nothing has to be
// deleted when a password changes or a user is deleted.
type cachedPassword struct {
	hash string            // the user's bcrypt hash
	mac  [sha256.Size]byte // the HMAC of the password
}

// maxCachedPasswords limits the number of users in the cache, and that of wrong passwords.
const maxCachedPasswords = 1024

func newPasswordCache() *passwordCache {
	c := &passwordCache{entries: make(map[string]cachedPassword), wrong: make(map[guess]bool)}
	_, _ = rand.Read(c.key[:]) // never fails
	return c
}

// mac returns the HMAC of a password.
func (c *passwordCache) mac(password string) (out [sha256.Size]byte) {
	m := hmac.New(sha256.New, c.key[:])
	m.Write([]byte(password))
	m.Sum(out[:0])
	return out
}

// put stores a correct password. If the cache is full, another user's is deleted.
func (c *passwordCache) put(name string, hash []byte, password string) {
	entry := cachedPassword{string(hash), c.mac(password)}
	c.mu.Lock()
	defer c.mu.Unlock()
	makeRoom(c.entries)
	c.entries[name] = entry
}

// makeRoom deletes a random entry if m is full.
func makeRoom[K comparable, V any](m map[K]V) {
	for key := range m {
		if len(m) < maxCachedPasswords {
			break
		}
		delete(m, key)
	}
}

func (c *passwordCache) guessOf(source, name string, hash []byte, password string) guess {
	password = password[:min(len(password), MaxPasswordBytes)] // bcrypt ignores the rest
	return c.mac(fmt.Sprintf("%q %x %x %s", source, sha256.Sum256([]byte(name)), hash, password))
}

// hasFailed reports whether the same guess has failed before.
func (c *passwordCache) hasFailed(g guess) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wrong[g]
}

func (c *passwordCache) addFailed(g guess) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addFailedLocked(g)
}

func (c *passwordCache) addFailedLocked(g guess) {
	makeRoom(c.wrong)
	c.wrong[g] = true
}

// cacheResult is the result of comparing a password with the cache.
type cacheResult int

const (
	cacheMiss     cacheResult = iota // the user's password is not in the cache
	cacheMatch                       // the password is correct
	cacheMismatch                    // the password is another one
)

// checkAndCount compares a password with the cached one, and counts a mismatch as a failure. It returns
// ErrTooManyLogins if too many have failed before, and errRepeated if the same one has.
//
// The failure is counted here and not after bcrypt has confirmed it: until then, any number of parallel
// guesses could be compared with the cache.
func (c *passwordCache) checkAndCount(l *guessLimiter, now time.Time, source, name string, hash []byte, password string) (cacheResult, error) {
	mac := c.mac(password)
	guess := c.guessOf(source, name, hash, password)
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.entries[name]
	switch {
	case !ok || entry.hash != string(hash):
		return cacheMiss, nil
	case c.wrong[guess]: // before the limit, as for a user who is not in the cache
		return cacheMiss, errRepeated
	case !l.mayTry(source, name, now):
		return cacheMiss, ErrTooManyLogins
	case hmac.Equal(mac[:], entry.mac[:]):
		return cacheMatch, nil
	}
	c.addFailedLocked(guess)
	l.addFailure(source, name, now)
	return cacheMismatch, nil
}
