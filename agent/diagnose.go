package agent

import (
	"context"
	"crypto/tls"
	"net"
	"strconv"
	"time"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
)

// probeListenTime is how long the node listens for connectivity probes from other machines.
const probeListenTime = 30 * time.Second

// diagnose serves a request of 'weir doctor --cluster'. It either probes the connectivity to other machines or checks
// this one, and queues the result for the leader.
func (a *Agent) diagnose(ctx context.Context, request *weirv1.Examination) {
	response := &weirv1.ExaminationAnswer{Number: request.GetNumber()}
	if len(request.GetKnock()) > 0 {
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		response.Knocks = enroll.ProbeAll(ctx, dial, request.Knock)
	} else {
		machine := enroll.Machine{Store: a.store, Dirs: []string{a.cfg.Directory, a.cfg.Cache}, Certificate: a.certificate()}
		response.Findings = append(machine.Diagnose(ctx, request.GetClock().AsTime(), time.Now()), a.checkIsolation())
		response.Findings = append(append(response.Findings, a.checkRuns()...), a.diagnoseHealth())
		if listener, err := a.cfg.TaskPorts.Listen(a.cfg.Host, portrange.ListenTCP); err != nil {
			response.Findings = append(response.Findings, &weirv1.Examined{Check: "ports", State: enroll.Error, Text: "no port is available for tasks: " + err.Error()})
		} else {
			door := enroll.StartProbeServer(listener)
			time.AfterFunc(probeListenTime, door.Close)
			response.Door, response.DoorNumber = net.JoinHostPort(a.cfg.Host, strconv.Itoa(int(door.Ports()[0]))), door.Nonce
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.diagnostics = append(a.diagnostics, response)
	wait.Notify(a.reportPending)
}

func (a *Agent) certificate() *tls.Certificate {
	if a.cfg.Certificate == nil {
		return nil
	}
	return a.cfg.Certificate()
}

func (a *Agent) checkIsolation() *weirv1.Examined {
	if processes, ok := a.launcher.(process.Local); ok && processes.Groups == nil {
		return &weirv1.Examined{Check: "isolation", State: enroll.Warning, Text: "cgroups are unavailable, so CPU limits are not enforced; memory usage is polled, and a task is killed only if it far exceeds its request"}
	}
	return &weirv1.Examined{Check: "isolation", State: enroll.OK, Text: "every task runs in a separate cgroup"}
}
