package login

import (
	"crypto"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"limpet/auth"
	"limpet/textfile"
)

// JWTKeys has the keys to sign and verify JWTs. The claims are username, revision and exp, as in etcd
// (server/v3/auth/jwt.go), so limpet and etcd accept each other's tokens. All methods may be called
// concurrently.
type JWTKeys struct {
	method    jwt.SigningMethod
	signKey   any // nil: tokens can only be verified
	verifyKey any
	ttl       time.Duration
	parser    *jwt.Parser
}

// LoadJWTKeys parses the options that follow "jwt," in --auth-token, and reads the key files. The options
// are those of etcd: sign-method=M; pub-key=FILE, priv-key=FILE or both; and ttl=DURATION, which is
// DefaultTokenTTL if it is missing. Other options are ignored.
func LoadJWTKeys(options string) (*JWTKeys, error) {
	opts := make(map[string]string)
	for _, pair := range strings.Split(options, ",") {
		k, v, ok := strings.Cut(pair, "=")
		if _, duplicate := opts[k]; !ok || duplicate || strings.Contains(v, "=") {
			return nil, fmt.Errorf("%q is an unknown option, or is given twice; "+
				"want sign-method=M,pub-key=FILE,priv-key=FILE,ttl=10m", pair)
		}
		opts[k] = v
	}
	j := &JWTKeys{method: jwt.GetSigningMethod(opts["sign-method"]), ttl: DefaultTokenTTL}
	if j.method == nil || j.method == jwt.SigningMethodNone {
		return nil, fmt.Errorf("sign-method is %q; want RS256, ES256, PS256, HS256, another size of these, or EdDSA", opts["sign-method"])
	}
	if s := opts["ttl"]; s != "" {
		var err error
		if j.ttl, err = time.ParseDuration(s); err != nil {
			return nil, fmt.Errorf("ttl is %q; want a duration such as 10m", s)
		}
	}
	if err := j.loadKeys(opts["pub-key"], opts["priv-key"]); err != nil {
		return nil, err
	}
	j.parser = jwt.NewParser(jwt.WithValidMethods([]string{j.method.Alg()}))
	return j, nil
}

// loadKeys sets signKey and verifyKey from the files public and private. One of the names may be empty.
func (j *JWTKeys) loadKeys(public, private string) error {
	pub, err := readKey(public)
	if err != nil {
		return err
	}
	priv, err := readKey(private)
	if err != nil {
		return err
	}
	if pub == nil && priv == nil {
		return errors.New("neither pub-key nor priv-key is given")
	}
	if _, ok := j.method.(*jwt.SigningMethodHMAC); ok {
		if priv == nil {
			return errors.New("this sign-method uses one key to sign and to verify: give it as priv-key")
		}
		j.signKey, j.verifyKey = priv, priv
		return nil
	}
	if pub != nil {
		if j.verifyKey, err = parsePublicKey(j.method, pub); err != nil {
			return fmt.Errorf("%s is not a public key for this sign-method: %w", public, err)
		}
	}
	if priv == nil {
		return nil
	}
	key, err := parsePrivateKey(j.method, priv)
	if err != nil {
		return fmt.Errorf("%s is not a private key for this sign-method",
			private) // without err, which may contain the key
	}
	derived := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if pub != nil && !derived.Equal(j.verifyKey) {
		return errors.New("pub-key and priv-key do not belong together")
	}
	j.signKey, j.verifyKey = key, derived
	return nil
}

// readKey returns the content of a key file, or nil if file is empty.
func readKey(file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}
	data, err := textfile.Read(file)
	if err == nil && len(data) == 0 {
		return nil, fmt.Errorf("%s is empty: with an empty key, anyone could forge tokens", file)
	}
	return data, err
}

func parsePublicKey(method jwt.SigningMethod, pem []byte) (any, error) {
	switch method.(type) {
	case *jwt.SigningMethodECDSA:
		return jwt.ParseECPublicKeyFromPEM(pem)
	case *jwt.SigningMethodEd25519:
		return jwt.ParseEdPublicKeyFromPEM(pem)
	}
	return jwt.ParseRSAPublicKeyFromPEM(pem)
}

func parsePrivateKey(method jwt.SigningMethod, pem []byte) (crypto.Signer, error) {
	switch method.(type) {
	case *jwt.SigningMethodECDSA:
		return jwt.ParseECPrivateKeyFromPEM(pem)
	case *jwt.SigningMethodEd25519:
		key, err := jwt.ParseEdPrivateKeyFromPEM(pem)
		if err != nil {
			return nil, err
		}
		return key.(crypto.Signer), nil
	}
	return jwt.ParseRSAPrivateKeyFromPEM(pem)
}

// Sign returns a token for a user whose password was correct at that revision of the rules. Without a
// private key it returns auth.ErrVerifyOnly.
func (j *JWTKeys) Sign(user string, revision uint64) (string, error) {
	if j.signKey == nil {
		return "", auth.ErrVerifyOnly
	}
	return jwt.NewWithClaims(j.method, jwt.MapClaims{
		"username": user, "revision": revision, "exp": time.Now().Add(j.ttl).Unix(),
	}).SignedString(j.signKey)
}

// Caller returns the user and the revision in the token. It returns auth.ErrInvalidToken if the
// signature or a claim is not valid, or if the token has expired. A token without exp does not expire.
func (j *JWTKeys) Caller(token string) (auth.Caller, error) {
	claims := jwt.MapClaims{}
	_, err := j.parser.ParseWithClaims(token, claims, func(*jwt.Token) (any, error) { return j.verifyKey, nil })
	user, hasUser := claims["username"].(string)
	revision, hasRevision := claims["revision"].(float64)
	if err != nil || !hasUser || !hasRevision {
		return auth.Caller{}, auth.ErrInvalidToken
	}
	return auth.Caller{User: user, Revision: uint64(revision)}, nil
}
