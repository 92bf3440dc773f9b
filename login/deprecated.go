package login

import (
	"context"
	"time"

	"limpet/auth"
)

// MaxPassword is the former name of MaxPasswordBytes.
//
// Deprecated: Use MaxPasswordBytes.
const MaxPassword = MaxPasswordBytes

// ErrTooMany is the former name of ErrTooManyLogins.
//
// Deprecated: Use ErrTooManyLogins.
var ErrTooMany = ErrTooManyLogins

// Desk is the former name of Authenticator.
//
// Deprecated: Use Authenticator.
type Desk = Authenticator

// JWT is the former name of JWTKeys.
//
// Deprecated: Use JWTKeys.
type JWT = JWTKeys

// Passwords is the former name of PasswordHasher.
//
// Deprecated: Use PasswordHasher.
type Passwords = PasswordHasher

// Simple is the former name of SimpleTokens.
//
// Deprecated: Use SimpleTokens.
type Simple = SimpleTokens

// ParseJWT is the former name of LoadJWTKeys.
//
// Deprecated: Use LoadJWTKeys.
func ParseJWT(options string) (*JWTKeys, error) { return LoadJWTKeys(options) }

// NewPasswords is the former name of NewPasswordHasher.
//
// Deprecated: Use NewPasswordHasher.
func NewPasswords(cost int) *PasswordHasher { return NewPasswordHasher(cost) }

// TooLong is the former name of CheckPasswordLength.
//
// Deprecated: Use CheckPasswordLength.
func TooLong(password string) error { return CheckPasswordLength(password) }

// NewSimple is the former name of NewSimpleTokens.
//
// Deprecated: Use NewSimpleTokens.
func NewSimple(ttl time.Duration, wait func(ctx context.Context, index uint64) error) *SimpleTokens {
	return NewSimpleTokens(ttl, wait)
}

// NewPrefix is the former name of NewTokenPrefix.
//
// Deprecated: Use NewTokenPrefix.
func NewPrefix() string { return NewTokenPrefix() }

// CheckOften is the former name of CheckWithCache.
//
// Deprecated: Use CheckWithCache.
func (p *PasswordHasher) CheckOften(
	ctx context.Context, rules *auth.Rules, host, name, password string,
) (revision uint64, err error) {
	return p.CheckWithCache(ctx, rules, host, name, password)
}

// Change is the former name of Apply.
//
// Deprecated: Use Apply.
func (t *SimpleTokens) Change(changes []auth.TokenChange) { t.Apply(changes) }
