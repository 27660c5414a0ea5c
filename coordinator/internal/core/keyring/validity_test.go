package keyring

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
)

func TestCertificateIsReissuedWhenTheClockIsCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		certs, err := NewCertificates("c1", "", "", New("s"), nil, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		go func() { // It ends with the test.
			if err := certs.Run(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		certs.mu.Lock()
		for _, cached := range certs.issued {
			cached.issuedAt = time.Now().Add(pki.Lifetime)
		}
		certs.mu.Unlock()
		before := certs.Keys.Certificate()
		<-time.After(2 * validityInterval)
		if certs.Keys.Certificate() == before {
			t.Error("the certificate from the future is still in use")
		}
	})
}
