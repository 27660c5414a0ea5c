package cli

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/telemetry"
)

// watchers remembers who may look at the metrics of a node: the coordinators know, and Prometheus asks every few seconds.
type watchers struct {
	client *control.Client
	keys   *pki.Keyring

	mu    sync.Mutex // guards known
	known map[[sha256.Size]byte]verdict
}

type verdict struct {
	err error
	at  time.Time
}

const (
	// verdictTime is how long somebody may look on after their token was removed.
	verdictTime = time.Minute
	maxVerdicts = 1000
)

// guardOfAgent lets those look at a node who may look at the cluster.
func guardOfAgent(client *control.Client, keys *pki.Keyring, certificate func() *tls.Certificate) *telemetry.Guard {
	w := &watchers{client: client, keys: keys, known: make(map[[sha256.Size]byte]verdict)}
	return &telemetry.Guard{May: w.may, Certificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		if own := certificate(); own != nil {
			return own, nil
		}
		return nil, errors.New("this agent has no certificate")
	}}
}

func (w *watchers) may(ctx context.Context, token string) error {
	key := sha256.Sum256([]byte(token))
	w.mu.Lock()
	last, known := w.known[key]
	w.mu.Unlock()
	if known && time.Since(last.at) < verdictTime {
		return last.err
	}
	err, decided := w.ask(ctx, token)
	if !decided {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.known) >= maxVerdicts {
		clear(w.known)
	}
	w.known[key] = verdict{err, time.Now()}
	return err
}

// ask lets the coordinators say whose a token is. decided is false if none has answered.
func (w *watchers) ask(ctx context.Context, token string) (err error, decided bool) {
	pins, err := w.keys.Pins()
	if err != nil {
		return err, false
	}
	asking, err := control.New(control.Config{Addresses: w.client.Addresses(), Token: token, Keys: pki.NewKeyring(pins, nil)})
	if err != nil {
		return err, false
	}
	defer asking.Close()
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	who, err := asking.Control().GetCaller(ctx, &weirv1.GetCallerRequest{})
	if control.Refused(err) {
		return errors.New(status.Convert(err).Message()), true
	} else if err != nil {
		return fmt.Errorf("cannot verify the token with the coordinators: %s", status.Convert(err).Message()), false
	}
	if who.GetEverywhere() < weirv1.Right_RIGHT_VIEWER {
		return errors.New("permission denied: the token needs the viewer role for the whole cluster"), true
	}
	return nil, true
}
