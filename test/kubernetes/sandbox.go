package kubernetes

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

// sandbox runs one pod.
type sandbox struct {
	kubelet          *kubelet
	pod              Pod
	dir              string
	network, address string

	stopping chan struct{} // closed when the pod must stop
	changed  chan struct{} // holds a value while a status change is unreported
	deleted  chan struct{} // closed when the pod is deleted through the API

	mu     sync.Mutex // guards the fields below
	status PodStatus
	grace  time.Duration // termination grace period, once ending is closed
}

func newSandbox(k *kubelet, index int, pod Pod) *sandbox {
	s := &sandbox{
		kubelet: k, pod: pod, dir: filepath.Join(k.dir, "pods", fmt.Sprint(index)),
		stopping: make(chan struct{}), changed: make(chan struct{}, 1), deleted: make(chan struct{}),
	}
	var err error
	if s.network, s.address, err = connect(index); err != nil {
		k.logf("no network for the pod %s: %v", pod.Metadata.Name, err)
	}
	now := time.Now()
	s.status = PodStatus{Phase: "Pending", PodIP: s.address, PodIPs: []PodIP{{s.address}}, HostIP: gateway, StartTime: &now}
	return s
}

// terminate stops the pod's processes within the grace period. Only the first call has an effect.
func (s *sandbox) terminate(grace time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !wait.IsClosed(s.stopping) {
		s.grace = grace
		close(s.stopping)
	}
}

func (s *sandbox) delete(grace time.Duration) {
	s.terminate(grace)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !wait.IsClosed(s.deleted) {
		close(s.deleted)
	}
}

// updateStatus modifies the status and schedules a report to the API server.
func (s *sandbox) updateStatus(mutate func(*PodStatus)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	mutate(&s.status)
	wait.Notify(s.changed)
}

func (s *sandbox) path() string {
	return "/api/v1/namespaces/" + s.pod.Metadata.Namespace + "/pods/" + s.pod.Metadata.Name
}

func (s *sandbox) run(ctx context.Context) {
	reportCtx, stopReporting := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for {
			select {
			case <-reportCtx.Done():
				return
			case <-s.changed:
				s.reportStatus(ctx)
			}
		}
	})
	s.runContainers(ctx)
	disconnect(s.network)
	stopReporting()
	reporter.Wait()
	s.reportStatus(ctx)
	select {
	case <-ctx.Done():
	case <-s.deleted:
		_ = s.kubelet.client.Delete(ctx, s.path(), map[string]any{ // the pod may already be gone
			"gracePeriodSeconds": 0, "preconditions": map[string]any{"uid": s.pod.Metadata.UID},
		})
	}
}

func (s *sandbox) reportStatus(ctx context.Context) {
	s.mu.Lock()
	status := s.status
	ready := "False"
	if status.Phase == "Running" {
		ready = "True"
		for _, c := range status.ContainerStatuses {
			if !c.Ready {
				ready = "False"
			}
		}
	}
	status.Conditions = []Condition{{Type: "Initialized", Status: "True"}, {Type: "ContainersReady", Status: ready}, {Type: "Ready", Status: ready}}
	s.mu.Unlock()
	patch := map[string]any{"metadata": map[string]any{"uid": s.pod.Metadata.UID}, "status": status}
	_ = s.kubelet.client.Merge(ctx, s.path()+"/status", patch) // the pod may already be gone
}

// runContainers runs the init containers in order and then the main containers concurrently.
func (s *sandbox) runContainers(ctx context.Context) {
	statuses := func(containers []Container) []ContainerStatus {
		list := make([]ContainerStatus, len(containers))
		for i, c := range containers {
			list[i] = ContainerStatus{Name: c.Name, Image: c.Image, State: ContainerState{Waiting: &Waiting{Reason: "PodInitializing"}}}
		}
		return list
	}
	s.updateStatus(func(status *PodStatus) {
		status.InitStatuses, status.ContainerStatuses = statuses(s.pod.Spec.InitContainers), statuses(s.pod.Spec.Containers)
	})
	succeeded := true
	for i, c := range s.pod.Spec.InitContainers {
		succeeded = succeeded && s.supervise(ctx, c, false, func(status *PodStatus) *ContainerStatus { return &status.InitStatuses[i] })
	}
	if succeeded {
		results := make([]bool, len(s.pod.Spec.Containers))
		var running sync.WaitGroup
		for i, c := range s.pod.Spec.Containers {
			running.Go(func() {
				results[i] = s.supervise(ctx, c, true, func(status *PodStatus) *ContainerStatus { return &status.ContainerStatuses[i] })
			})
		}
		running.Wait()
		for _, result := range results {
			succeeded = succeeded && result
		}
	}
	s.updateStatus(func(status *PodStatus) {
		status.Phase = "Failed"
		if succeeded {
			status.Phase = "Succeeded"
		}
	})
}

// supervise runs a container according to the pod's restart policy, and reports whether it succeeded.
func (s *sandbox) supervise(ctx context.Context, c Container, main bool, status func(*PodStatus) *ContainerStatus) bool {
	for restarts := 0; ; restarts++ {
		s.updateStatus(func(p *PodStatus) { status(p).RestartCount = restarts })
		prepared, reason, err := s.prepare(ctx, c)
		for err != nil {
			s.updateStatus(func(p *PodStatus) { status(p).State = ContainerState{Waiting: &Waiting{reason, err.Error()}} })
			if !wait.Until(ctx, s.stopping, time.Now().Add(100*time.Millisecond)) {
				return false
			}
			prepared, reason, err = s.prepare(ctx, c)
		}
		if wait.IsClosed(s.stopping) {
			return false
		}
		terminated := s.runOnce(ctx, c, prepared, func(mutate func(*ContainerStatus)) {
			s.updateStatus(func(p *PodStatus) {
				if main {
					p.Phase = "Running"
				}
				mutate(status(p))
			})
		})
		s.updateStatus(func(p *PodStatus) { status(p).Ready, status(p).State = false, ContainerState{Terminated: terminated} })
		policy := cmp.Or(s.pod.Spec.RestartPolicy, "Always")
		if succeeded := terminated.ExitCode == 0; policy == "Never" || succeeded && (policy == "OnFailure" || !main) {
			return succeeded
		}
		delay := min(time.Duration(restarts+1)*200*time.Millisecond, 2*time.Second)
		if !wait.Until(ctx, s.stopping, time.Now().Add(delay)) {
			return false
		}
	}
}

// runOnce runs a container's process until it exits.
func (s *sandbox) runOnce(ctx context.Context, c Container, prepared container, report func(func(*ContainerStatus))) *Terminated {
	start := time.Now()
	log := filepath.Join(s.kubelet.dir, "logs", s.pod.Metadata.Namespace+"_"+s.pod.Metadata.Name+"_"+c.Name+".log")
	command, err := prepared.start(s.network, log)
	if err != nil {
		return &Terminated{ExitCode: 128, Reason: "StartError", Message: err.Error(), StartedAt: start, FinishedAt: time.Now()}
	}
	report(func(status *ContainerStatus) {
		status.Ready, status.State = c.ReadinessProbe == nil, ContainerState{Running: &Running{start}}
	})
	exited := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		s.probe(c, exited, func(ready bool) { report(func(status *ContainerStatus) { status.Ready = ready }) })
	})
	wg.Go(func() {
		select {
		case <-exited:
			return
		case <-ctx.Done():
			_ = command.Process.Kill()
			return
		case <-s.stopping:
		}
		_ = command.Process.Signal(syscall.SIGTERM) // it may have exited
		s.mu.Lock()
		grace := s.grace
		s.mu.Unlock()
		select {
		case <-exited:
		case <-ctx.Done():
			_ = command.Process.Kill()
		case <-time.After(grace):
			_ = command.Process.Kill()
		}
	})
	_ = command.Wait() // ProcessState has the result
	close(exited)
	wg.Wait()
	ended := &Terminated{ExitCode: command.ProcessState.ExitCode(), Reason: "Completed", StartedAt: start, FinishedAt: time.Now()}
	if status, ok := command.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		ended.ExitCode, ended.Signal = 128+int(status.Signal()), int(status.Signal())
	}
	if ended.ExitCode != 0 {
		ended.Reason = "Error"
	}
	message, _ := os.ReadFile(s.messagePath(c))
	ended.Message = string(message)
	return ended
}

// probe polls the container's readiness probe until the container exits.
func (s *sandbox) probe(c Container, exited <-chan struct{}, report func(bool)) {
	if c.ReadinessProbe == nil {
		return
	}
	// Like a real kubelet, skip certificate verification.
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	for last := false; ; {
		ready := false
		switch probe := c.ReadinessProbe; {
		case probe.HTTPGet != nil:
			address := strings.ToLower(cmp.Or(probe.HTTPGet.Scheme, "http")) + "://" +
				net.JoinHostPort(s.address, c.port(probe.HTTPGet.Port)) + probe.HTTPGet.Path
			if response, err := client.Get(address); err == nil {
				response.Body.Close()
				ready = response.StatusCode < 400
			}
		case probe.TCPSocket != nil:
			if conn, err := net.DialTimeout("tcp", net.JoinHostPort(s.address, c.port(probe.TCPSocket.Port)), time.Second); err == nil {
				conn.Close()
				ready = true
			}
		}
		if ready != last {
			report(ready)
			last = ready
		}
		select {
		case <-exited:
			return
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// port resolves a named or numeric port to its number.
func (c Container) port(port any) string {
	for _, p := range c.Ports {
		if p.Name == port {
			return fmt.Sprint(p.ContainerPort)
		}
	}
	return fmt.Sprint(port)
}
