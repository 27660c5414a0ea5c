package notifier

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow/notify"
)

const (
	// requestTimeout bounds a request, from dialing to the response's header.
	requestTimeout = 15 * time.Second
	maxHeaderBytes = 64 << 10
)

// Seal encrypts the endpoint of a destination for the replicated state.
func Seal(t *leader.Term, destination string, e notify.Endpoint) ([]byte, error) {
	v, err := t.Keyring().Vault()
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(e)
	return v.Seal(rbac.Cluster, access.DestinationSecret(destination), content), err
}

// open decrypts the endpoint of a destination. It fails if d is no longer current, because the new URL may be meant
// for other teams.
func open(t *leader.Term, d *weirv1.Destination) (e notify.Endpoint, err error) {
	var secret *weirv1.Secret
	t.ViewAll(func(m *state.Machine) {
		if current, err := m.Outboxes().Destination(d.Name); err == nil && current.ChangedAt.AsTime().Equal(d.ChangedAt.AsTime()) {
			secret = m.Directory().Secret(rbac.Cluster, access.DestinationSecret(d.Name))
		}
	})
	switch {
	case secret == nil:
		return e, errors.New("the destination was changed or removed")
	case secret.Lost:
		return e, fmt.Errorf("the URL was lost when the cluster was restored without its secret; set it again with 'weir notify add %s'", d.Name)
	}
	v, err := t.Keyring().Vault()
	if err != nil {
		return e, err
	}
	content, err := v.Open(secret.Team, secret.Name, secret.Sealed)
	if err != nil {
		return e, err
	}
	return e, json.Unmarshal(content, &e)
}

// Send posts a notification once, and returns the result.
func Send(ctx context.Context, t *leader.Term, d *weirv1.Destination, n *weirv1.Notification) *weirv1.NotificationAttempt {
	attempt := new(weirv1.NotificationAttempt)
	if e, err := open(t, d); err != nil {
		attempt.Error = err.Error()
	} else {
		header, body := e.Request(n, d.Format, cmp.Or(d.ConsoleUrl, login.BaseURL(t.Config().Address, true)), time.Now())
		attempt = post(ctx, t.Config().Dial, e.URL, header, body)
	}
	attempt.Destination = d.Name
	attempt.Id = n.Id
	attempt.Attempt = n.Attempts + 1
	attempt.ChangedAt = d.ChangedAt
	return attempt
}

type dialFunc func(ctx context.Context, address string) (net.Conn, error)

// post sends a request and classifies the response. The result quotes neither the URL nor the response, since teams see
// it and either may contain a secret (NT3).
func post(ctx context.Context, dial dialFunc, url string, header map[string]string, body []byte) *weirv1.NotificationAttempt {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return &weirv1.NotificationAttempt{Error: "the URL is invalid"}
	}
	request.Header.Set("User-Agent", "weir")
	for name, value := range header {
		request.Header.Set(name, value)
	}
	client := http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			// The transport lets a dial or a TLS handshake outlive its request, so apply the request's timeout to both.
			DialContext: func(_ context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }, TLSHandshakeTimeout: requestTimeout,
			Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaderBytes,
		},
	}
	response, err := client.Do(request)
	if err != nil {
		return &weirv1.NotificationAttempt{Error: describeError(err)}
	}
	_ = response.Body.Close() // Only the status matters.
	return classify(response.StatusCode, response.Header.Get("Retry-After"), time.Now())
}

// classify returns the result for a response. Only a rejection of the content is final: an admin can correct a wrong or
// revoked URL, and the notification should arrive then.
func classify(code int, retryAfter string, now time.Time) *weirv1.NotificationAttempt {
	result := new(weirv1.NotificationAttempt)
	if code/100 == 2 {
		return result
	}
	result.Error = strings.TrimSpace(fmt.Sprintf("HTTP %d %s", code, http.StatusText(code)))
	if code/100 == 3 {
		result.Error += "; redirects are not followed, so use the final URL"
	}
	result.Rejected = code == http.StatusBadRequest || code == http.StatusRequestEntityTooLarge || code == http.StatusUnprocessableEntity
	if seconds, err := strconv.ParseUint(retryAfter, 10, 32); err == nil {
		result.RetryAfterMs = seconds * 1000
	} else if date, err := http.ParseTime(retryAfter); err == nil {
		result.RetryAfterMs = uint64(max(date.Sub(now).Milliseconds(), 0))
	}
	return result
}

// describeError names the kind of a transport error, without the addresses in its message.
func describeError(err error) string {
	var (
		dns         *net.DNSError
		certificate *tls.CertificateVerificationError
		errno       syscall.Errno
	)
	switch {
	case errors.As(err, &dns):
		return "the host name could not be resolved"
	case errors.Is(err, context.DeadlineExceeded):
		return "no response within " + requestTimeout.String()
	case errors.As(err, &certificate):
		return "the TLS certificate is expired, for another host, or from an unknown authority"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "the receiver does not use TLS; use an http URL"
	case errors.As(err, &errno):
		return errno.Error()
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the connection was closed without a response"
	}
	return "the connection failed, or the response was not valid HTTP"
}
