package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/hang"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

const heartbeatInterval = time.Second

// maintainStream keeps a stream open to the current leader until ctx is canceled or the last exit has been reported.
func (a *Agent) maintainStream(ctx context.Context) {
	retry := backoff.Exponential{Initial: 50 * time.Millisecond, Max: time.Second}
	var errorLog connectLogger
	for attempt := 1; ; attempt++ {
		registered, err := a.runStream(ctx)
		if registered {
			attempt, errorLog = 1, connectLogger{}
		}
		if !wait.Until(ctx, a.drained, time.Now().Add(retry.Delay(attempt))) {
			return
		}
		if !errors.Is(err, errCapacityChanged) {
			errorLog.log(a.logger, err)
		}
	}
}

// rejectionLogInterval is how often a rejection by the coordinators is logged. It repeats because only an operator can
// fix it.
const rejectionLogInterval = time.Minute

// connectLogger rate-limits the logging of connection errors. An outage is logged once, a rejection periodically.
type connectLogger struct {
	hasWarned     bool
	lastRejection time.Time
}

func (c *connectLogger) log(logger *slog.Logger, err error) {
	advice := ""
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		advice = "start it with the same WEIR_TOKEN as the coordinators"
	case codes.AlreadyExists:
		advice = "give it a unique --name"
	}
	switch {
	case advice != "" && time.Since(c.lastRejection) >= rejectionLogInterval:
		c.lastRejection = time.Now()
		logger.Error("the coordinators rejected this agent; "+advice, "error", err)
	case advice == "" && !c.hasWarned:
		c.hasWarned = true
		logger.Warn("no leader; tasks keep running", "error", err)
	default:
		logger.Debug("still no leader", "error", err)
	}
}

// runStream opens one stream and serves it until it fails. registered reports whether the leader responded on it.
func (a *Agent) runStream(ctx context.Context) (registered bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	stream, err := a.coordinators.Node(ctx)
	if err != nil {
		return false, fmt.Errorf("connect to the leader: %w", err)
	}
	if a.cfg.Admit != nil {
		if err := a.cfg.Admit(ctx); err != nil {
			return false, err
		}
	}
	if a.routes != nil {
		a.routes.Reset()
	}
	if err := stream.Send(a.hello()); err != nil && !errors.Is(err, io.EOF) { // Recv returns the cause of an EOF
		return false, fmt.Errorf("register the node: %w", err)
	}
	a.cfg.Faults.At(fault.AgentJoined, fault.LatestVersion)
	group.Go(func() error {
		for {
			order, err := stream.Recv()
			if err != nil {
				return fmt.Errorf("receive task assignments: %w", err)
			}
			if !registered {
				registered = true
				a.connected.Store(true)
				a.logger.Info("connected to the leader", "tasks", len(order.GetTasks()))
			}
			if request := order.GetFilesSought(); request != nil {
				go a.checkFiles(request) // not awaited: a hung network file system must not block shutdown
				continue
			}
			if request := order.GetExamine(); request != nil {
				go a.diagnose(ctx, request) // not awaited, for the same reason
				continue
			}
			if f := order.GetFault(); f != nil {
				a.queueFault(f)
				continue
			}
			if update := order.GetRoutes(); update != nil {
				if a.routes == nil {
					continue
				}
				if err := a.routes.Update(update); err != nil {
					return err // the next stream starts with the full table
				}
				continue
			}
			if len(order.GetTasks()) > 0 {
				a.cfg.Faults.At(fault.OrderReceived, fault.LatestVersion)
			}
			if len(order.GetConfirmed()) > 0 {
				a.cfg.Faults.At(fault.StatusKept, fault.LatestVersion)
			}
			a.reconcile(order)
		}
	})
	group.Go(func() error { return a.sendReports(ctx, stream) })
	err = group.Wait()
	a.connected.Store(false)
	return registered, err
}

// sendReports sends changes and heartbeats until ctx is canceled or, at shutdown, everything has been sent.
func (a *Agent) sendReports(ctx context.Context, stream weirv1.NodeService_ConnectClient) error {
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	for {
		var reports []*weirv1.NodeReport
		shuttingDown := false
		select {
		case <-ctx.Done():
			return nil
		case <-heartbeat.C:
			a.cfg.Faults.At(fault.Heartbeat, fault.LatestVersion)
			reports = a.heartbeat()
			if usage := a.meter.Report(); usage != nil {
				reports = append(reports, usage)
			}
		case <-a.reportPending:
			if err := a.checkCapacity(); err != nil {
				return err
			}
		case <-a.drained:
			shuttingDown = true
		}
		if applied := a.routes.Report(); applied != nil {
			reports = append(reports, applied)
		}
		for _, r := range append(reports, a.takeReports()...) {
			if err := stream.Send(r); errors.Is(err, io.EOF) {
				return nil // Recv returns the reason
			} else if err != nil {
				return fmt.Errorf("report to the leader: %w", err)
			}
			if r.GetStatus() != nil {
				a.cfg.Faults.At(fault.StatusReported, fault.LatestVersion)
			}
		}
		if shuttingDown {
			return stream.CloseSend() // the leader closes the stream once it has read everything
		}
	}
}

// heartbeat returns what is sent every second: the gateway's unsent load reports, or else a plain heartbeat.
func (a *Agent) heartbeat() (reports []*weirv1.NodeReport) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, load := range a.loads {
		reports = append(reports, &weirv1.NodeReport{Report: &weirv1.NodeReport_ServingLoad{ServingLoad: load}})
	}
	a.loads = nil
	if reports == nil {
		reports = []*weirv1.NodeReport{{Report: &weirv1.NodeReport_Heartbeat{Heartbeat: &weirv1.NodeHeartbeat{}}}}
	}
	reports[0].LabelsStoredUntil = a.labels.StoredUntil()
	return reports
}

// checkFiles determines which input files exist on this node as they were submitted, and queues the reply for the
// leader. It does not open them.
func (a *Agent) checkFiles(request *weirv1.FilesSought) {
	response := &weirv1.FilesSeen{Number: request.GetNumber()}
	private := a.cfg.privateDirs()
	for i, file := range request.GetFiles() {
		// A per-run user can read only world-readable files.
		if !isAsSubmitted(file) || private.Contains(file.GetPath()) || (a.users != nil && !uid.IsPublic(file.GetPath())) {
			response.Absent = append(response.Absent, uint32(i))
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fileReplies = append(a.fileReplies, response)
	wait.Notify(a.reportPending)
}

// isAsSubmitted reports whether a file still has its recorded size and modification time.
func isAsSubmitted(file *weirv1.InputFile) bool {
	info, err := os.Stat(file.GetPath())
	return err == nil && info.Mode().IsRegular() && info.Size() == int64(file.GetBytes()) && info.ModTime().UnixNano() == file.GetModified()
}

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
		machine := enroll.Machine{Store: a.store, StoreKeys: a.cfg.StoreKeys, Dirs: []string{a.cfg.Directory, a.cfg.Cache}, Certificate: a.certificate()}
		response.Findings = machine.Diagnose(ctx, request, time.Now())
		if a.cfg.Engine != nil { // An engine's tasks run on other machines.
			response.Findings = append(response.Findings, a.checkEngine())
		} else if a.cfg.StoreFault == nil || !errors.Is(a.cfg.StoreFault(), hang.ErrHung) { // A sandbox looks at the store's directory.
			response.Findings = append(append(response.Findings, a.checkIsolation()), a.checkRuns()...)
		}
		response.Findings = append(response.Findings, a.diagnoseHealth())
		response.Findings = append(response.Findings, a.checkServing()...)
		if listener, err := a.cfg.TaskPorts.Listen(a.cfg.Host, portrange.ListenTCP); err != nil {
			response.Findings = append(response.Findings,
				&weirv1.Examined{Check: "ports", State: enroll.Error, Text: "no port is available for tasks: " + err.Error()})
		} else {
			server := enroll.StartProbeServer(listener)
			go func() {
				wait.Sleep(ctx, probeListenTime) // The examination ends with the connection to its leader.
				server.Close()
			}()
			response.Door = net.JoinHostPort(a.cfg.Host, strconv.Itoa(int(server.Ports()[0])))
			response.DoorNumber = server.Nonce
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
		return &weirv1.Examined{
			Check: "isolation", State: enroll.Warning, Text: "cgroups are unavailable, so CPU limits are not enforced; " +
				"memory usage is polled, and a task is killed only if it far exceeds its request; the agent's log has the cause",
		}
	}
	return &weirv1.Examined{Check: "isolation", State: enroll.OK, Text: "every task runs in a separate cgroup"}
}
