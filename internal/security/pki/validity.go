package pki

import (
	"errors"
	"fmt"
	"time"
)

// ErrNotValidNow is returned for a server of this cluster whose certificate has expired or is not valid yet. Servers renew
// their certificates, so the usual cause is a wrong clock. Unlike after ErrUntrusted, a later attempt may succeed.
var ErrNotValidNow = errors.New("the server's certificate is not valid at this machine's time")

// IsValidAt reports whether a certificate that was issued at one time is valid at another. It compares wall times.
func IsValidAt(issued, now time.Time) bool {
	age := now.Round(0).Sub(issued)
	return age >= -maxClockSkew && age <= Lifetime
}

func notValidError(peer Identity, now time.Time) error {
	const layout = "2006-01-02 15:04 UTC" // without seconds, so that retries report the same text
	return fmt.Errorf("%w: it was issued at %s, and the time here is %s; check the clocks of both machines",
		ErrNotValidNow, peer.Issued.UTC().Format(layout), now.UTC().Format(layout))
}
