package coordinator

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
)

const (
	// askTimeout bounds a question to a gateway. Callers of the leader give up a second later, see package control, and come back: a model
	// that nobody has asked for long may take several questions to load.
	askTimeout = 4 * time.Second
	// maxAnswerBytes bounds what is read of an answer.
	maxAnswerBytes = 32 << 20
	// askedGateways is how many are tried one after the other.
	askedGateways = 3
)

// answered is what a gateway has said.
type answered struct {
	code   int
	header http.Header
	body   []byte
}

// errTooLong says that an answer is no use.
var errTooLong = status.Errorf(codes.OutOfRange, "the response exceeds %d bytes; send fewer records, or send the request directly to a gateway", maxAnswerBytes)

// askGateway sends a request to a gateway of the cluster, as any client would, and to the next one if a connection fails. Predictions have no
// effects, so they may be asked twice. Its errors never have the code Unavailable alone: that means that another coordinator leads.
func (t *term) askGateway(ctx context.Context, method, path string, header http.Header, body []byte) (*answered, error) {
	var addresses []string
	closed := false
	t.store.view(func(m *state.Machine) { addresses, closed = m.Gateways(askedGateways), m.Access().GetTlsOnly() })
	if len(addresses) == 0 {
		return nil, status.Error(codes.FailedPrecondition, "no connected node runs a gateway; start one with 'weir agent'")
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	dialer := pki.Dialer{
		Keys: pki.KeyringOf(t.ring.current()), Roles: []pki.Role{pki.Node}, Dial: t.network.Dial,
		Older: func() bool { return !closed }, // Nodes of such a cluster may have no certificates.
	}
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Connect(ctx, address) },
	}}
	if closed {
		if header = header.Clone(); header == nil {
			header = make(http.Header)
		}
		header.Set("Authorization", "Bearer "+t.servingSecrets()[0])
	}
	var problem error
	for _, address := range addresses {
		a, err := exchange(ctx, &client, method, "http://"+address+path, header, body)
		if err == nil || errors.Is(err, errTooLong) {
			return a, err
		}
		problem = err
	}
	if ctx.Err() != nil {
		return nil, t.comeBack("the model has not responded yet; an idle model must be loaded first")
	}
	return nil, t.comeBack("no gateway is reachable: " + problem.Error())
}

func exchange(ctx context.Context, client *http.Client, method, address string, header http.Header, body []byte) (*answered, error) {
	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if header != nil {
		request.Header = header
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes+1))
	if len(content) > maxAnswerBytes {
		return nil, errTooLong
	}
	return &answered{response.StatusCode, response.Header, content}, err
}

// modelPath returns where gateways answer for a model: "digits", "digits@3" or "digits@champion".
func modelPath(name string) string {
	name, version, hasVersion := strings.Cut(name, "@")
	if !hasVersion {
		return "/v2/models/" + url.PathEscape(name)
	}
	return "/v2/models/" + url.PathEscape(name) + "/versions/" + url.PathEscape(version)
}

// answerCode translates what a gateway says into a code of gRPC.
func answerCode(code int) codes.Code {
	switch code {
	case http.StatusNotFound:
		return codes.NotFound
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return codes.ResourceExhausted // Unavailable would say that this coordinator does not lead.
	}
	if code >= http.StatusInternalServerError {
		return codes.Internal
	}
	return codes.InvalidArgument
}
