// Package gateway is the agent's side of a node's gateway, the process that accepts prediction requests. It keeps that
// process running and current, and gives it the routing table. The gateway itself is in package serve/gateway.
//
// Start with Supervisor and Routes.
package gateway

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/serve/discovery"
)

// Config specifies a node's gateway.
type Config struct {
	// Dir is the state directory that the agent shares with the gateway.
	Dir string
	// Host and Port are where the gateway listens. Port 0 selects the previous port, or else a port for which IsFree
	// returns true.
	Host   string
	Port   int
	IsFree func(port int) bool
	// Version is the agent's release, to which a gateway of another release is upgraded.
	Version string
	// Launcher starts the gateway with Environment. It is nil if there is an external supervisor, such as systemd.
	Launcher    process.Detacher
	Environment []string
	// Tracing has the OTEL_ variables for the gateway. A running gateway is restarted if they have changed.
	Tracing []string
	// Certificate, if not nil, returns the node's current certificate.
	Certificate func() *tls.Certificate
	Logger      *slog.Logger
}

// Supervisor keeps a node's gateway process running. It polls the gateway's load every second, and restarts the gateway
// if it has exited. The gateway outlives the agent, and the next agent's Supervisor adopts it.
type Supervisor struct {
	cfg     Config
	address string // host:port
	client  *http.Client
	misses  atomic.Int64 // polls since the gateway last responded

	// The fields below are used only by Open, Run, Detach and Stop, which do not run concurrently.
	child           process.Detached // started by this or an earlier agent, or nil
	exited          chan struct{}    // closed when child has exited or was detached
	upgradedPID     int              // the last process that was signaled to upgrade
	drainingPID     int              // a process that is draining because the address changed
	hasOldTracing   bool             // the adopted gateway started with other OTEL_ variables
	starts          int              // number of starts since a gateway was last found alive
	nextStart       time.Time        // earliest time for the next start
	lastCertificate *tls.Certificate // the certificate that was last written
}

const loadInterval = time.Second

// info returns what the most recent gateway published about itself, or the zero value.
func (s *Supervisor) info() discovery.GatewayInfo {
	found, _ := discovery.Find(s.cfg.Dir) // a corrupt file counts as absent
	return found
}

// Open adopts the gateway that an earlier agent started, if any, and chooses the node's serving address: the configured
// port, or else the previous one. If the address has changed, the old gateway is drained.
func Open(cfg Config) (*Supervisor, error) {
	var found childRecord
	g := &Supervisor{cfg: cfg}
	g.updateCertificate()
	g.client = &http.Client{Timeout: loadInterval, Transport: &http.Transport{DialContext: g.dial}}
	if cfg.Launcher == nil {
		_ = os.Remove(filepath.Join(g.cfg.Dir, discovery.ProgramFile)) // the external supervisor chooses the binary
	} else if content, err := os.ReadFile(g.childFile()); err == nil && json.Unmarshal(content, &found) == nil {
		g.adopt(cfg.Launcher.Adopt(g.launch(), found.Identity))
	}
	changed, err := discovery.SetTracing(cfg.Dir, cfg.Tracing)
	if err != nil {
		cfg.Logger.Warn("cannot pass the OTEL_ variables to the gateway", "error", err)
	}
	g.hasOldTracing = changed && g.isRunning()
	port := cfg.Port
	if port == 0 {
		_, text, _ := net.SplitHostPort(g.info().Address) // "" if there was no gateway
		if previousPort, err := strconv.Atoi(text); err == nil && (g.isRunning() || cfg.IsFree(previousPort)) {
			port = previousPort
		} else if port, err = freePort(cfg.IsFree); err != nil {
			return nil, err
		}
	}
	g.address = net.JoinHostPort(cfg.Host, strconv.Itoa(port))
	if g.isRunning() && found.Listen != "" && found.Listen != g.address {
		g.cfg.Logger.Info("moving the gateway to a new address", "from", found.Listen, "to", g.address)
		g.drainingPID = found.PID
		g.child.Signal(syscall.SIGTERM) // it finishes its requests while the new gateway starts
		g.Detach()
		g.child = nil
	}
	return g, nil
}

// childRecord is the saved state from which the next agent adopts the gateway.
type childRecord struct {
	process.Identity
	Listen string `json:"listen"`
}

// gatewaySpec sizes the gateway's cgroup, which gets the CPU weight of one thread.
var gatewaySpec = &weirv1.TaskSpec{TaskId: "gateway", Role: weirv1.Role_ROLE_SERVE, Resources: &weirv1.Resources{CpuMillis: 1000}}

// Address returns the host:port at which the node serves predictions.
func (s *Supervisor) Address() string { return s.address }

// IsMissing reports whether the gateway has not responded for longer than a restart takes. It may be called during Run.
func (s *Supervisor) IsMissing() bool { return s.misses.Load() >= discovery.MaxMisses }

func (s *Supervisor) childFile() string { return filepath.Join(s.cfg.Dir, "gateway.child") }

// adopt makes child the supervised process, and waits for it in the background.
func (s *Supervisor) adopt(child process.Detached) {
	s.child, s.exited = child, make(chan struct{})
	go func(exited chan struct{}) { // returns when the gateway exits or is detached
		child.Wait()
		close(exited)
	}(s.exited)
}

func (s *Supervisor) isRunning() bool {
	return s.child != nil && !wait.IsClosed(s.exited)
}

// dial connects to the gateway's Unix socket.
func (s *Supervisor) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	address, release, err := discovery.Socket(s.cfg.Dir, discovery.SocketFile)
	if err != nil {
		return nil, err
	}
	defer release()
	return new(net.Dialer).DialContext(ctx, "unix", address)
}

// Run supervises the gateway until ctx is canceled, and passes each load report to onLoad.
func (s *Supervisor) Run(ctx context.Context, onLoad func(*weirv1.ServingLoad)) {
	log := s.launch().Output
	ticks := time.Tick(loadInterval)
	defer s.client.CloseIdleConnections()
	for {
		s.updateCertificate()
		load, err := s.fetchLoad(ctx)
		if err == nil {
			s.misses.Store(0)
			onLoad(load)
		} else {
			s.misses.Add(1)
		}
		// A response does not prove that the gateway is alive: its serving child keeps running for a while after the
		// process that owns the port has died.
		if pid := s.info().PID; err == nil && pid != s.drainingPID && process.Identify(pid).Alive() {
			s.starts = 0
			s.upgrade()
		} else if ctx.Err() == nil && s.cfg.Launcher != nil && !s.isRunning() {
			s.start()
		}
		if err := rotateLog(log); err != nil {
			s.cfg.Logger.Warn("cannot truncate the gateway log", "log", log, "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		case <-s.exitChan():
			wait.Sleep(ctx, time.Until(s.nextStart))
		}
	}
}

// updateCertificate writes the node's certificate for the gateway if it has changed.
func (s *Supervisor) updateCertificate() {
	if s.cfg.Certificate == nil {
		return
	}
	cert := s.cfg.Certificate()
	if cert == nil || cert == s.lastCertificate {
		return
	}
	content, err := pki.Encode(cert)
	if err == nil {
		err = atomicfile.Replace(filepath.Join(s.cfg.Dir, discovery.CertificateFile), content)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot update the gateway certificate; keeping the current one", "error", err)
		return
	}
	s.lastCertificate = cert
}

// exitChan returns a channel that is closed when the gateway exits, or nil if it is not running.
func (s *Supervisor) exitChan() <-chan struct{} {
	if !s.isRunning() {
		return nil
	}
	return s.exited
}

// fetchLoad returns the gateway's load since the previous call.
func (s *Supervisor) fetchLoad(ctx context.Context) (*weirv1.ServingLoad, error) {
	load := new(weirv1.ServingLoad)
	return load, s.call(ctx, http.MethodGet, "/load", load)
}

// ReloadRoutes makes the gateway read the routing table, and returns the index of the table that it uses.
func (s *Supervisor) ReloadRoutes(ctx context.Context) (uint64, error) {
	applied := new(weirv1.RoutesApplied)
	err := s.call(ctx, http.MethodGet, "/routes", applied)
	return applied.Index, err
}

// AnnounceStop makes the gateway fail its readiness check and ask its clients to reconnect, while it keeps serving. It
// may be called during Run.
func (s *Supervisor) AnnounceStop(ctx context.Context) error {
	return s.call(ctx, http.MethodPost, "/leave", new(emptypb.Empty))
}

// call sends a request to the gateway's socket and decodes the response.
func (s *Supervisor) call(ctx context.Context, method, path string, dst proto.Message) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://gateway"+path, nil)
	if err != nil {
		return err
	}
	response, err := s.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the gateway returned %s", response.Status)
	}
	return proto.Unmarshal(content, dst)
}

// upgrade switches the gateway to the agent's binary if it runs another release, and makes it reload its tracing settings
// if they are outdated. The gateway keeps its port and finishes its requests (Q5).
func (s *Supervisor) upgrade() {
	found := s.info()
	isCurrent := found.Version == s.cfg.Version && !s.hasOldTracing
	if !s.isRunning() || found.PID != s.child.PID() || found.PID == s.upgradedPID || isCurrent {
		return
	}
	s.upgradedPID, s.hasOldTracing = found.PID, false
	executable, err := os.Executable()
	if err == nil {
		err = discovery.SetProgram(s.cfg.Dir, executable)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot pass the new binary to the gateway; it reloads from its original path", "error", err)
	}
	s.cfg.Logger.Info("upgrading the gateway to the agent's binary and settings", "from", found.Version, "to", s.cfg.Version)
	_ = syscall.Kill(found.PID, syscall.SIGHUP) // only the parent, not its process group; fails only if it has just exited
}

func (s *Supervisor) launch() process.Launch {
	return process.Launch{
		Spec: gatewaySpec, Environment: s.cfg.Environment, Output: filepath.Join(s.cfg.Dir, "gateway.log"),
		Arguments:    []string{"gateway", "--dir", s.cfg.Dir, "--listen", s.address},
		KeepChildren: true, // the serving child keeps responding until the next gateway is up
	}
}

// start starts a gateway, unless the restart backoff has not elapsed.
func (s *Supervisor) start() {
	if time.Now().Before(s.nextStart) {
		return
	}
	s.starts++
	s.nextStart = time.Now().Add(backoff.Exponential{Initial: 100 * time.Millisecond, Max: 10 * time.Second}.Delay(s.starts))
	log := s.launch().Output
	if s.child != nil && s.info().PID == s.child.PID() {
		s.cfg.Logger.Warn("gateway exited; restarting it", "said", lastLine(log), "log", log)
	} else if s.child != nil {
		s.cfg.Logger.Error("gateway exits during startup; this node cannot serve predictions", "address", s.address, "said", lastLine(log), "log", log)
	}
	proc, err := s.cfg.Launcher.Start(s.launch())
	if err != nil {
		s.cfg.Logger.Warn("cannot start the gateway", "error", err)
		return
	}
	s.adopt(proc.(process.Detached)) // because the launch has an Output
	if content, err := json.Marshal(childRecord{Identity: s.child.Identity(), Listen: s.address}); err == nil {
		_ = atomicfile.Replace(s.childFile(), content) // without the record, the next agent starts a second gateway, which finds the port in use and exits
	}
	s.cfg.Logger.Info("gateway started", "pid", s.child.PID(), "address", s.address, "log", log)
}

// Detach leaves the gateway running without supervision. Run must have returned.
func (s *Supervisor) Detach() {
	if s.isRunning() {
		s.child.Detach()
		<-s.exited
	}
}

// Stop terminates the gateway, unless it is supervised externally. The gateway gets the given grace period to finish its
// requests. Run must have returned.
func (s *Supervisor) Stop(grace time.Duration) {
	if !s.isRunning() {
		return
	}
	s.child.Signal(syscall.SIGTERM)
	select {
	case <-s.exited:
	case <-time.After(grace):
		s.child.Signal(syscall.SIGKILL)
		<-s.exited
	}
}

// freePort returns a free port below the kernel's ephemeral range. An ephemeral port could be taken by an outgoing
// connection while the gateway restarts.
func freePort(isFree func(port int) bool) (int, error) {
	const first, last, attempts = 20000, 32000, 1000
	for range attempts {
		if port := first + rand.IntN(last-first); isFree(port) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("agent: no free port between %d and %d", first, last)
}

// maxLogBytes is the size at which the gateway's log is rotated. One older file is kept.
const maxLogBytes = 16 << 20

// rotateLog copies an oversized log to path+".1" and truncates it. The writer appends, so it can keep the file open.
// Lines written between the two operations are lost.
func rotateLog(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() <= maxLogBytes) {
		return nil
	}
	if err != nil {
		return err
	}
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(path+".1", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	// Truncate even if the copy failed: on a full disk, the space matters more than the lines.
	return errors.Join(err, to.Close(), os.Truncate(path, 0))
}

// lastLine returns the last line of a log, or "" if it cannot be read.
func lastLine(path string) string {
	const maxBytes = 4 << 10
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()
	end, _ := file.Seek(0, io.SeekEnd) // 0 if the file is not seekable
	content := make([]byte, min(end, maxBytes))
	n, _ := file.ReadAt(content, end-int64(len(content))) // a partial read is good enough
	content = bytes.TrimSpace(content[:n])
	return string(content[bytes.LastIndexByte(content, '\n')+1:])
}
