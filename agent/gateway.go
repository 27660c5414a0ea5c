package agent

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/serve/discovery"
)

// Supervisor keeps a node's gateway process running. It polls the gateway's load every second, and restarts the gateway
// if it has exited. The gateway outlives the agent, and the next agent's Supervisor adopts it.
type Supervisor struct {
	dir     string
	address string // host:port
	version string
	// launcher starts the gateway with this environment. It is nil if the gateway has an external supervisor, such as
	// systemd.
	launcher    Detacher
	environment []string
	logger      *slog.Logger
	client      *http.Client
	// certificate is Config.Certificate.
	certificate func() *tls.Certificate

	// The fields below are used only by Open, Run, Detach and Stop, which do not run concurrently.
	child           Detached      // started by this or an earlier agent, or nil
	exited          chan struct{} // closed when child has exited or was detached
	upgradedPID     int           // the last process that was signaled to upgrade
	drainingPID     int           // a process that is draining because the address changed
	backoff         time.Duration
	nextStart       time.Time        // earliest time for the next start
	lastCertificate *tls.Certificate // the certificate that was last written to dir
}

const (
	loadInterval = time.Second
	// The restart backoff for a gateway that keeps exiting doubles between these bounds.
	minRestartBackoff = 100 * time.Millisecond
	maxRestartBackoff = 10 * time.Second
	// stopGrace is how long a stopping gateway may take to finish its requests.
	stopGrace = 2 * time.Second
)

// info returns what the most recent gateway published about itself, or the zero value.
func (g *Supervisor) info() discovery.Place {
	found, _ := discovery.Find(g.dir) // a corrupt file counts as absent
	return found
}

// Open adopts the gateway that an earlier agent started, if any, and chooses the node's serving address: the configured
// port, or else the previous one. If the address has changed, the old gateway is drained.
func (a *Agent) openGateway(keeper Detacher) (*Supervisor, error) {
	var found childRecord
	g := &Supervisor{
		dir: a.serving.path, version: a.cfg.Version, environment: a.gatewayEnvironment(), logger: a.logger, backoff: minRestartBackoff,
		certificate: a.cfg.Certificate,
	}
	g.updateCertificate()
	g.client = &http.Client{Timeout: loadInterval, Transport: &http.Transport{DialContext: g.dial}}
	if a.cfg.GatewayApart {
		_ = os.Remove(filepath.Join(g.dir, discovery.ProgramFile)) // the external supervisor chooses the binary
	} else {
		g.launcher = keeper
		if content, err := os.ReadFile(g.childFile()); err == nil && json.Unmarshal(content, &found) == nil {
			g.adopt(keeper.Adopt(g.launch(), found.Identity))
		}
	}
	port := a.cfg.ServePorts.First
	if port == 0 {
		_, text, _ := net.SplitHostPort(g.info().Address) // "" if there was no gateway
		if before, err := strconv.Atoi(text); err == nil && (g.isRunning() || a.ports.isFree(before)) {
			port = before
		} else if port, err = freePort(a.ports.isFree); err != nil {
			return nil, err
		}
	}
	g.address = net.JoinHostPort(a.cfg.Host, strconv.Itoa(port))
	if g.isRunning() && found.Listen != "" && found.Listen != g.address {
		g.logger.Info("moving the gateway to a new address", "from", found.Listen, "to", g.address)
		g.drainingPID = found.PID
		g.child.Signal(syscall.SIGTERM) // it finishes its requests while the new gateway starts
		g.Detach()
		g.child = nil
	}
	return g, nil
}

// childRecord is the saved state from which the next agent adopts the gateway.
type childRecord struct {
	Identity
	Listen string `json:"listen"`
}

// gatewaySpec sizes the gateway's cgroup, which gets the CPU weight of one thread.
var gatewaySpec = &weirv1.TaskSpec{TaskId: "gateway", Role: weirv1.Role_ROLE_SERVE, Resources: &weirv1.Resources{CpuMillis: 1000}}

func (g *Supervisor) childFile() string { return filepath.Join(g.dir, "gateway.child") }

// adopt makes child the supervised process, and waits for it in the background.
func (g *Supervisor) adopt(child Detached) {
	g.child, g.exited = child, make(chan struct{})
	go func(ended chan struct{}) { // returns when the gateway exits or is detached
		child.Wait()
		close(ended)
	}(g.exited)
}

func (g *Supervisor) isRunning() bool {
	if g.child == nil {
		return false
	}
	select {
	case <-g.exited:
		return false
	default:
		return true
	}
}

// dial connects to the gateway's Unix socket.
func (g *Supervisor) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	address, release, err := discovery.Socket(g.dir, discovery.SocketFile)
	if err != nil {
		return nil, err
	}
	defer release()
	return new(net.Dialer).DialContext(ctx, "unix", address)
}

// Run supervises the gateway until ctx is canceled, and passes each load report to onLoad.
func (g *Supervisor) Run(ctx context.Context, onLoad func(*weirv1.ServingLoad)) {
	log := g.launch().Output
	ticker := time.NewTicker(loadInterval)
	defer ticker.Stop()
	defer g.client.CloseIdleConnections()
	for {
		g.updateCertificate()
		load, err := g.fetchLoad(ctx)
		if err == nil {
			onLoad(load)
		}
		// A response does not prove that the gateway is alive: its serving child keeps running for a while after the
		// process that owns the port has died.
		if pid := g.info().PID; err == nil && pid != g.drainingPID && Identify(pid).Alive() {
			g.backoff = minRestartBackoff
			g.upgrade()
		} else if ctx.Err() == nil && g.launcher != nil && !g.isRunning() {
			g.start()
		}
		if err := rotateLog(log); err != nil {
			g.logger.Warn("cannot truncate the gateway log", "log", log, "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-g.exitChan():
			Sleep(ctx, time.Until(g.nextStart))
		}
	}
}

// updateCertificate writes the node's certificate for the gateway if it has changed.
func (g *Supervisor) updateCertificate() {
	if g.certificate == nil {
		return
	}
	newest := g.certificate()
	if newest == nil || newest == g.lastCertificate {
		return
	}
	content, err := pki.Encode(newest)
	if err == nil {
		err = atomicfile.Replace(filepath.Join(g.dir, discovery.CertificateFile), content)
	}
	if err != nil {
		g.logger.Warn("cannot update the gateway certificate; keeping the current one", "error", err)
		return
	}
	g.lastCertificate = newest
}

// exitChan returns a channel that is closed when the gateway exits, or nil if it is not running.
func (g *Supervisor) exitChan() <-chan struct{} {
	if !g.isRunning() {
		return nil
	}
	return g.exited
}

// Sleep waits for d. It returns false if ctx is canceled first.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// fetchLoad returns the gateway's load since the previous call.
func (g *Supervisor) fetchLoad(ctx context.Context) (*weirv1.ServingLoad, error) {
	load := new(weirv1.ServingLoad)
	return load, g.get(ctx, "/load", load)
}

// ReloadRoutes makes the gateway read the routing table, and returns the index of the table that it uses.
func (g *Supervisor) ReloadRoutes(ctx context.Context) (uint64, error) {
	applied := new(weirv1.RoutesApplied)
	err := g.get(ctx, "/routes", applied)
	return applied.Index, err
}

// get sends a request to the gateway's socket and decodes the response.
func (g *Supervisor) get(ctx context.Context, path string, into proto.Message) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://gateway"+path, nil)
	if err != nil {
		return err
	}
	response, err := g.client.Do(request)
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
	return proto.Unmarshal(content, into)
}

// upgrade makes a gateway of another release switch to the agent's binary. The gateway keeps its port and finishes its
// requests (Q5).
func (g *Supervisor) upgrade() {
	found := g.info()
	if !g.isRunning() || found.PID != g.child.PID() || found.PID == g.upgradedPID || found.Version == g.version {
		return
	}
	g.upgradedPID = found.PID
	own, err := os.Executable()
	if err == nil {
		err = discovery.SetProgram(g.dir, own)
	}
	if err != nil {
		g.logger.Warn("cannot pass the new binary to the gateway; it reloads from its original path", "error", err)
	}
	g.logger.Info("upgrading the gateway to the new binary", "from", found.Version, "to", g.version)
	_ = syscall.Kill(found.PID, syscall.SIGHUP) // only the parent, not its process group; fails only if it has just exited
}

func (g *Supervisor) launch() Launch {
	return Launch{
		Spec: gatewaySpec, Environment: g.environment, Output: filepath.Join(g.dir, "gateway.log"),
		Arguments:    []string{"gateway", "--dir", g.dir, "--listen", g.address},
		KeepChildren: true, // the serving child keeps responding until the next gateway is up
	}
}

// start starts a gateway, unless the restart backoff has not elapsed.
func (g *Supervisor) start() {
	if time.Now().Before(g.nextStart) {
		return
	}
	g.nextStart, g.backoff = time.Now().Add(g.backoff), min(2*g.backoff, maxRestartBackoff)
	log := g.launch().Output
	if g.child != nil && g.info().PID == g.child.PID() {
		g.logger.Warn("gateway exited; restarting it", "said", lastLine(log), "log", log)
	} else if g.child != nil {
		g.logger.Error("gateway exits during startup; this node cannot serve predictions", "address", g.address, "said", lastLine(log), "log", log)
	}
	proc, err := g.launcher.Start(g.launch())
	if err != nil {
		g.logger.Warn("cannot start the gateway", "error", err)
		return
	}
	g.adopt(proc.(Detached)) // because the launch has an Output
	if content, err := json.Marshal(childRecord{Identity: g.child.Identity(), Listen: g.address}); err == nil {
		_ = atomicfile.Replace(g.childFile(), content) // without the record, the next agent starts a second gateway, which finds the port in use and exits
	}
	g.logger.Info("gateway started", "pid", g.child.PID(), "address", g.address, "log", log)
}

// Detach leaves the gateway running without supervision. Run must have returned.
func (g *Supervisor) Detach() {
	if g.isRunning() {
		g.child.Detach()
		<-g.exited
	}
}

// Stop terminates the gateway, unless it is supervised externally. Run must have returned.
func (g *Supervisor) Stop() {
	if !g.isRunning() {
		return
	}
	g.child.Signal(syscall.SIGTERM)
	select {
	case <-g.exited:
	case <-time.After(stopGrace):
		g.child.Signal(syscall.SIGKILL)
		<-g.exited
	}
}
