package kubernetes

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"time"
)

// Kubernetes also marks a healthy node as unreachable if only its kubelet or the control plane has failed. The agent therefore
// probes the pods of such a node directly (EN6): `weir task run` sends its pod's name to each connection.

// LivenessVariable passes `weir task run` the name of its pod.
const LivenessVariable = "WEIR_POD"

const (
	livenessPort = 7078
	// probeTimeout is added to the cost of a node that is really lost.
	probeTimeout = 3 * time.Second
)

// ServeLiveness responds to the agent's probes until ctx is canceled.
func ServeLiveness(ctx context.Context, podName string) error {
	listener, err := net.Listen("tcp", ":"+strconv.Itoa(livenessPort))
	if err != nil {
		return err
	}
	respond(ctx, listener, podName)
	return nil
}

func respond(ctx context.Context, listener net.Listener, podName string) {
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })() // It ends Accept.
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, podName) // It fits in the socket's buffer, and the agent repeats a failed probe.
		conn.Close()
	}
}

// responds reports whether the named pod is at an address. Another pod may have received the address of a lost one.
func responds(ctx context.Context, address, podName string) bool {
	deadline := time.Now().Add(probeTimeout)
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(deadline) // It fails only on a closed connection.
	response, err := io.ReadAll(io.LimitReader(conn, int64(len(podName))+1))
	return err == nil && string(response) == podName
}

// probeSuspects probes the pods of unreachable nodes, all at once.
func (e *Engine) probeSuspects(ctx context.Context) {
	var suspects []pod
	e.mu.Lock()
	for _, p := range e.pods {
		if e.unreachable[p.Spec.NodeName] && !p.hasEnded() && p.Metadata.DeletedAt == nil { // A deleted pod lasts as long as its node.
			suspects = append(suspects, p)
		}
	}
	e.mu.Unlock()

	responded := make([]bool, len(suspects))
	var wg sync.WaitGroup
	for i, p := range suspects {
		wg.Go(func() {
			responded[i] = p.Status.IP != "" && responds(ctx, net.JoinHostPort(p.Status.IP, strconv.Itoa(livenessPort)), p.Metadata.Name)
		})
	}
	wg.Wait()

	e.mu.Lock()
	defer e.mu.Unlock()
	probes := make(map[string]probeHistory, len(suspects))
	for i, p := range suspects {
		earlier := e.probes[p.Metadata.UID]
		if responded[i] && !earlier.hasResponded {
			e.cfg.Logger.Warn("Kubernetes reports a node as unreachable, but its task responds", "machine", p.Spec.NodeName, "task", p.task())
		}
		probes[p.Metadata.UID] = earlier.after(responded[i], time.Now())
	}
	e.probes = probes
}
