package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// replicas say where a deployment answers. The coordinators learn of a loss after some seconds, so that none is certain.
type replicas struct {
	// ready are gateways and replicas that answer, others those that run.
	ready, others []string
	// closed is set if other machines take requests by TLS and with a token alone.
	closed bool
}

// findReplicas looks for a deployment, or for a version such as flats@2.
func findReplicas(ctx context.Context, client weirv1.ControlClient, deployment string) (found replicas, err error) {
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
		return found, usageError("deployment %s not found; list deployments with 'weir deployment ls'", name)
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
	// nextAfter is how long a replica may keep a question before the next one is asked too.
	nextAfter = 500 * time.Millisecond
	// metadataTime bounds the question what a model takes.
	metadataTime = 5 * time.Second
)

// firstAnswer gets a path from the replicas in their order, each as soon as the one before has failed or is late, and returns the first
// answer and whose it is.
func (a *asker) firstAnswer(ctx context.Context, addresses []string, path string) (address string, content []byte, err error) {
	type reply struct {
		address string
		content []byte
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := make(chan reply, len(addresses))
	late := time.NewTicker(nextAfter)
	defer late.Stop()
	err = errors.New("no replicas")
	for next, waiting := 0, 0; next < len(addresses) || waiting > 0; {
		if next < len(addresses) {
			go func(address string) {
				code, content, err := a.exchange(ctx, metadataTime, http.MethodGet, "http://"+address+path, nil, 0)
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
			late.Reset(nextAfter)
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
