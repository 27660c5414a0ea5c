package cli

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/security/pki"
)

// asker sends requests to gateways and serving processes.
type asker struct {
	client http.Client
	token  string // empty where none is asked for
}

// newAsker returns one for the cluster of the context. In a closed one, other machines take requests by TLS and with a token alone.
func newAsker(ctx context.Context, closed bool) *asker {
	known := clusterOf(ctx) // Without one, all is on this machine.
	dialer := pki.Dialer{Keys: pki.KeyringOf(known.Token), Roles: []pki.Role{pki.Node}, Older: func() bool { return !closed }}
	a := &asker{client: http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: 4,
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Connect(ctx, address) },
	}}}
	if closed && known.Token != "" {
		a.token = coordinator.ServingToken(known.Token)
	}
	return a
}

// exchange sends a body, which may begin with so many bytes of JSON, and waits so long for the answer.
func (a *asker) exchange(ctx context.Context, timeout time.Duration, method, url string, body []byte, header int) (code int, content []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	if header > 0 {
		request.Header.Set("Inference-Header-Content-Length", strconv.Itoa(header))
	}
	if a.token != "" {
		request.Header.Set("Authorization", "Bearer "+a.token)
	}
	response, err := a.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	content, err = io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	return response.StatusCode, content, err
}

// gatewayURL returns where people ask a gateway. On its own machine it takes requests in clear.
func gatewayURL(address string, closed bool) string {
	host, _, _ := net.SplitHostPort(address)
	if ip := net.ParseIP(host); closed && (ip == nil || !ip.IsLoopback()) {
		return "https://" + address
	}
	return "http://" + address
}
