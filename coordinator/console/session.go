package console

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// sessionTTL is how long a browser stays logged in.
const sessionTTL = 7 * 24 * time.Hour

// session is the content of a logged-in browser's cookie.
type session struct {
	user   string // only a label; see httpapi.UserHeader
	expiry time.Time
	// token is the id of the user's token, or empty after a login with the cluster secret.
	token string
}

// signer signs sessions with a key derived from the cluster secret. Any coordinator can verify them, even after a
// restart, without storing them. Changing the secret invalidates all sessions.
type signer struct{ key []byte }

func newSigner(token string) signer { return signer{mac([]byte(token), "console")} }

// forSignIn returns the signer for the cookie of a sign-in in progress. Its separate key keeps that cookie from passing
// as a session.
func (s signer) forSignIn() signer { return signer{mac(s.key, "on the way")} }

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// name returns the cookie name. It differs per cluster, because browsers send cookies to all ports of a host.
func (s signer) name() string { return "weir-" + hex.EncodeToString(mac(s.key, "name")[:6]) }

var encoding = base64.RawURLEncoding

// encode returns "user.expiry.signature" or "user.expiry.token.signature".
func (s signer) encode(sess session) string {
	text := encoding.EncodeToString([]byte(sess.user)) + "." + strconv.FormatInt(sess.expiry.Unix(), 10)
	if sess.token != "" {
		text += "." + sess.token
	}
	return text + "." + encoding.EncodeToString(mac(s.key, text))
}

// decode verifies the result of encode, and returns the session unless it has expired.
func (s signer) decode(value string, now time.Time) (sess session, ok bool) {
	end := strings.LastIndexByte(value, '.')
	if end < 0 {
		return session{}, false
	}
	text := value[:end]
	if signature, err := encoding.DecodeString(value[end+1:]); err != nil || !hmac.Equal(signature, mac(s.key, text)) {
		return session{}, false
	}
	name, rest, _ := strings.Cut(text, ".")
	expiry, token, _ := strings.Cut(rest, ".")
	user, err := encoding.DecodeString(name)
	seconds, err2 := strconv.ParseInt(expiry, 10, 64)
	if err != nil || err2 != nil {
		return session{}, false
	}
	sess = session{string(user), time.Unix(seconds, 0), token}
	return sess, now.Before(sess.expiry)
}

// fromRequest returns the valid session of a request, if it has one.
func (s signer) fromRequest(r *http.Request) (session, bool) {
	cookie, err := r.Cookie(s.name())
	if err != nil {
		return session{}, false
	}
	return s.decode(cookie.Value, time.Now())
}

// cookie returns the cookie for a session. For an expired session, it deletes the cookie.
func (s signer) cookie(sess session, now time.Time) *http.Cookie {
	c := &http.Cookie{Name: s.name(), Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode, MaxAge: -1}
	if now.Before(sess.expiry) {
		c.Value, c.MaxAge = s.encode(sess), int(sess.expiry.Sub(now).Seconds())
	}
	return c
}
