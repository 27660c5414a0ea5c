package serving

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/security/pki"
)

// httpClient sends requests to gateways and serving processes.
type httpClient struct {
	client http.Client
	token  string // empty where none is asked for
}

// newHTTPClient returns one for the cluster of the context. In a closed one, other machines take requests by TLS and with a token alone.
func newHTTPClient(ctx context.Context, closed bool) *httpClient {
	known := login.FromContext(ctx) // Without one, all is on this machine.
	dialer := pki.Dialer{Keys: pki.KeyringOf(known.Token), Roles: []pki.Role{pki.Node}, Older: func() bool { return !closed }}
	a := &httpClient{client: http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: 4,
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Connect(ctx, address) },
	}}}
	if closed && known.Token != "" {
		a.token = coordinator.ServingToken(known.Token)
	}
	return a
}

// do sends a body, which may begin with so many bytes of JSON, and waits so long for the answer.
func (a *httpClient) do(ctx context.Context, timeout time.Duration, method, url string, body []byte, header int) (code int, content []byte, err error) {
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
	content, err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return response.StatusCode, content, err
}

// endpoints say where a deployment answers. The coordinators learn of a loss after some seconds, so that none is certain.
type endpoints struct {
	// ready are gateways and replicas that answer, others those that run.
	ready, others []string
	// closed is set if other machines take requests by TLS and with a token alone.
	closed bool
}

// findEndpoints looks for a deployment, or for a version such as flats@2.
func findEndpoints(ctx context.Context, client weirv1.ControlClient, deployment string) (found endpoints, err error) {
	name, version, hasVersion := strings.Cut(deployment, "@")
	response, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{Name: name})
	if err != nil {
		return found, err
	}
	if found.ready, found.closed, err = findGateways(ctx, client); err != nil {
		return found, err
	}
	if len(response.GetDeployments()) == 0 {
		if hasVersion && len(found.ready) > 0 { // It need not be deployed.
			return found, nil
		}
		return found, exitcode.Usagef("deployment %s not found; list deployments with 'weir deployment ls'", name)
	}
	d := response.GetDeployments()[0]
	if found.closed || hasVersion && version != strconv.FormatUint(d.GetVersion(), 10) {
		return found, nil
	}
	for i, task := range d.GetTasks() {
		switch {
		case task.GetAddress() == "":
		case i < len(d.GetReadyVersions()) && d.GetReadyVersions()[i] != 0:
			found.ready = append(found.ready, task.GetAddress())
		case task.GetState() == weirv1.TaskState_TASK_STATE_RUNNING:
			found.others = append(found.others, task.GetAddress())
		}
	}
	return found, nil
}

// findGateways returns the addresses of the nodes' gateways, which answer for all models. Clusters of the first release have none.
func findGateways(ctx context.Context, client weirv1.ControlClient) (addresses []string, closed bool, err error) {
	response, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
	if err != nil {
		return nil, false, err
	}
	for _, node := range response.GetNodes() {
		if node.GetConnected() && node.GetGateway() != "" {
			addresses = append(addresses, node.GetGateway())
		}
	}
	return addresses, response.GetClosed(), nil
}

// statusError is an answer that is no success.
type statusError struct {
	address string
	code    int
	message string
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%s returned HTTP %d %s", e.address, e.code, e.message)
}

const (
	// hedgeDelay is how long a replica may keep a question before the next one is asked too.
	hedgeDelay = 500 * time.Millisecond
	// metadataTimeout bounds the question what a model takes.
	metadataTimeout = 5 * time.Second
)

// hedgedGet gets a path from the replicas in their order, each as soon as the one before has failed or is late, and returns the first
// answer and whose it is.
func (a *httpClient) hedgedGet(ctx context.Context, addresses []string, path string) (address string, content []byte, err error) {
	type reply struct {
		address string
		content []byte
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := make(chan reply, len(addresses))
	late := time.NewTicker(hedgeDelay)
	defer late.Stop()
	err = errors.New("no replicas")
	for next, waiting := 0, 0; next < len(addresses) || waiting > 0; {
		if next < len(addresses) {
			go func(address string) {
				code, content, err := a.do(ctx, metadataTimeout, http.MethodGet, "http://"+address+path, nil, 0)
				if err == nil && code != http.StatusOK {
					var answer struct{ Error string }
					if json.Unmarshal(content, &answer) != nil || answer.Error == "" {
						answer.Error = fmt.Sprintf("%.200s", content)
					}
					err = &statusError{address, code, answer.Error}
				}
				replies <- reply{address, content, err}
			}(addresses[next])
			next, waiting = next+1, waiting+1
			late.Reset(hedgeDelay)
		}
		for answered := false; !answered; {
			select {
			case r := <-replies:
				if r.err == nil {
					return r.address, r.content, nil
				}
				err, waiting, answered = r.err, waiting-1, true
			case <-late.C:
				answered = next < len(addresses)
			}
		}
	}
	return "", nil, err
}
