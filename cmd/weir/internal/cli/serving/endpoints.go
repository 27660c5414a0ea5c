package serving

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
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/pki"
)

// httpClient sends requests to gateways and serving processes.
type httpClient struct {
	client http.Client
	token  string // empty if the cluster requires none
}

// newHTTPClient returns a client for the cluster in ctx. If authRequired is set, remote endpoints accept only TLS
// requests with a token.
func newHTTPClient(ctx context.Context, authRequired bool) *httpClient {
	cluster := login.FromContext(ctx) // The zero Cluster works for local endpoints.
	dialer := pki.Dialer{Keys: pki.KeyringOf(cluster.Token), Roles: []pki.Role{pki.Node}, AllowPlaintext: func() bool { return !authRequired }}
	c := &httpClient{client: http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: 4,
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Connect(ctx, address) },
		// Only the URL of --serve-url has the scheme https. It leads to a gateway, or to a proxy with its own certificate.
		DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if conn, err := (pki.Dialer{Keys: dialer.Keys, Roles: dialer.Roles, AlwaysTLS: true}).Connect(ctx, address); err == nil {
				return conn, nil
			}
			return new(tls.Dialer).DialContext(ctx, network, address)
		},
	}}}
	if authRequired && cluster.Token != "" {
		c.token = coordinator.ServingToken(cluster.Token)
	}
	return c
}

// do sends a request and returns the response's status code and body. If headerLength is positive, it is the length of
// the JSON that precedes the binary tensor data in body.
func (c *httpClient) do(ctx context.Context, timeout time.Duration, method, url string, body []byte, headerLength int) (code int, content []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	if headerLength > 0 {
		request.Header.Set("Inference-Header-Content-Length", strconv.Itoa(headerLength))
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	content, err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return response.StatusCode, content, err
}

// endpoints lists the addresses that may serve a deployment. Any of them may be down, because the coordinators take a
// few seconds to detect a failure.
type endpoints struct {
	// ready lists the gateways and the ready replicas; notReady lists the replicas that are running but not ready.
	ready, notReady []string
	// authRequired is set if remote endpoints accept only TLS requests with a token.
	authRequired bool
	// problem explains that no gateway responds to its agent. It is empty if one does.
	problem string
}

// findEndpoints returns the endpoints for a deployment, or for a model version such as flats@2.
func findEndpoints(ctx context.Context, client weirv1.ControlClient, deployment string) (found endpoints, err error) {
	name, version, hasVersion := strings.Cut(deployment, "@")
	response, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{Name: name})
	if err != nil {
		return found, err
	}
	if found.ready, found.authRequired, err = findGateways(ctx, client); err != nil {
		return found, err
	}
	if len(response.GetDeployments()) == 0 {
		if hasVersion && len(found.ready) > 0 { // Gateways serve any registered version, deployed or not.
			return found, nil
		}
		return found, exitcode.Usagef("deployment %s not found; list deployments with 'weir deployment ls'", name)
	}
	d := response.GetDeployments()[0]
	if d.GetGatewaysMissing() {
		found.problem = d.GetGatewayProblem()
	}
	if !hasVersion && d.GetVersion() == 0 && d.GetNext() != nil {
		return found, exitcode.Wrap(exitcode.Unreachable,
			fmt.Errorf("%s: the deployment is still loading its first version; check 'weir deployment show %s'", name, name))
	}
	if found.authRequired || (hasVersion && version != strconv.FormatUint(d.GetVersion(), 10)) {
		return found, nil
	}
	for i, task := range d.GetTasks() {
		switch {
		case task.GetAddress() == "":
		case i < len(d.GetReadyVersions()) && d.GetReadyVersions()[i] != 0:
			found.ready = append(found.ready, task.GetAddress())
		case task.GetState() == weirv1.TaskState_TASK_STATE_RUNNING:
			found.notReady = append(found.notReady, task.GetAddress())
		}
	}
	return found, nil
}

// findGateways returns the addresses of the connected nodes' gateways, which serve all models.
func findGateways(ctx context.Context, client weirv1.ControlClient) (addresses []string, authRequired bool, err error) {
	response, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
	if err != nil {
		return nil, false, err
	}
	url := ""
	for _, node := range response.GetNodes() {
		if node.GetConnected() && node.GetGateway() != "" {
			addresses, url = append(addresses, node.GetGateway()), cmp.Or(url, node.GetLabels()[edition.ServeURLLabel])
		}
	}
	if url != "" { // A proxy may limit requests, so it is not tried first. Clients outside the cluster's network can reach only the proxy.
		addresses = slices.Insert(addresses, 1, url)
	}
	return addresses, response.GetClosed(), nil
}

// requestURL returns the URL of path at an endpoint, which is a host:port or a base URL. For the former, httpClient
// decides on TLS when it connects.
func requestURL(address, path string) string {
	if strings.Contains(address, "://") {
		return address + path
	}
	return "http://" + address + path
}

// baseURLs returns the URLs of a deployment's gateways to show to users.
func baseURLs(d *weirv1.Deployment) (urls []string) {
	if d.GetUrl() != "" {
		return []string{d.GetUrl()}
	}
	for _, address := range d.GetAddresses() {
		urls = append(urls, login.BaseURL(address, d.GetClosed()))
	}
	return urls
}

// statusError is an HTTP response with a status other than 200.
type statusError struct {
	address string
	code    int
	message string
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%s returned HTTP %d %s", e.address, e.code, e.message)
}

const (
	// hedgeDelay is how long to wait for an endpoint before also trying the next one.
	hedgeDelay = 500 * time.Millisecond
	// metadataTimeout bounds a request for model metadata.
	metadataTimeout = 5 * time.Second
)

// hedgedGet sends a hedged GET request: it tries the addresses in order, starting the next as soon as one fails or
// hedgeDelay passes. It returns the first successful response and its address.
func (c *httpClient) hedgedGet(ctx context.Context, addresses []string, path string) (address string, content []byte, err error) {
	type reply struct {
		address string
		content []byte
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := make(chan reply, len(addresses))
	hedgeTimer := time.NewTicker(hedgeDelay)
	defer hedgeTimer.Stop()
	err = errors.New("no replicas")
	for next, inFlight := 0, 0; next < len(addresses) || inFlight > 0; {
		if next < len(addresses) {
			go func(address string) {
				code, content, err := c.do(ctx, metadataTimeout, http.MethodGet, requestURL(address, path), nil, 0)
				if err == nil && code != http.StatusOK {
					var body struct{ Error string }
					if json.Unmarshal(content, &body) != nil || body.Error == "" {
						body.Error = fmt.Sprintf("%.200s", content)
					}
					err = &statusError{address, code, body.Error}
				}
				replies <- reply{address, content, err}
			}(addresses[next])
			next, inFlight = next+1, inFlight+1
			hedgeTimer.Reset(hedgeDelay)
		}
		for advance := false; !advance; {
			select {
			case r := <-replies:
				if r.err == nil {
					return r.address, r.content, nil
				}
				err, inFlight, advance = r.err, inFlight-1, true
			case <-hedgeTimer.C:
				advance = next < len(addresses)
			}
		}
	}
	return "", nil, err
}
