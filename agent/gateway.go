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
type gateway struct {
	folder  string
	listen  string // host:port
	version string
	// launcher starts the gateway with this environment. It is nil if the gateway has an external supervisor, such as
	// systemd.
	keeper      Keeper
	environment []string
	logger      *slog.Logger
	client      *http.Client
	// certificate is Config.Certificate.
	certificate func() *tls.Certificate

	// The fields below are used only by Open, Run, Detach and Stop, which do not run concurrently.
	child Lasting       // started by this or an earlier agent, or nil
	ended chan struct{} // closed when child has exited or was detached
	told  int           // the last process that was signaled to upgrade
	past  int           // a process that is draining because the address changed
	pause time.Duration
	next  time.Time        // earliest time for the next start
	shown *tls.Certificate // the certificate that was last written to dir
}

const (
	loadInterval = time.Second
	// The restart backoff for a gateway that keeps exiting doubles between these bounds.
	firstGatewayPause = 100 * time.Millisecond
	lastGatewayPause  = 10 * time.Second
	// stopGrace is how long a stopping gateway may take to finish its requests.
	gatewayGrace = 2 * time.Second
)

// info returns what the most recent gateway published about itself, or the zero value.
func (g *gateway) place() discovery.Place {
	found, _ := discovery.Find(g.folder) // a corrupt file counts as absent
	return found
}

// Open adopts the gateway that an earlier agent started, if any, and chooses the node's serving address: the configured
// port, or else the previous one. If the address has changed, the old gateway is drained.
func (a *Agent) openGateway(keeper Keeper) (*gateway, error) {
	var found gatewayRecord
	g := &gateway{
		folder: a.serving.path, version: a.cfg.Version, environment: a.gatewayEnvironment(), logger: a.logger, pause: firstGatewayPause,
		certificate: a.cfg.Certificate,
	}
	g.certify()
	g.client = &http.Client{Timeout: loadInterval, Transport: &http.Transport{DialContext: g.dial}}
	if a.cfg.GatewayApart {
		_ = os.Remove(filepath.Join(g.folder, discovery.ProgramFile)) // the external supervisor chooses the binary
	} else {
		g.keeper = keeper
		if content, err := os.ReadFile(g.childFile()); err == nil && json.Unmarshal(content, &found) == nil {
			g.adopt(keeper.Find(g.launch(), found.Trace))
		}
	}
	port := a.cfg.ServePorts.First
	if port == 0 {
		_, text, _ := net.SplitHostPort(g.place().Address) // "" if there was no gateway
		if before, err := strconv.Atoi(text); err == nil && (g.lives() || a.ports.free(before)) {
			port = before
		} else if port, err = freePort(a.ports.free); err != nil {
			return nil, err
		}
	}
	g.listen = net.JoinHostPort(a.cfg.Host, strconv.Itoa(port))
	if g.lives() && found.Listen != "" && found.Listen != g.listen {
		g.logger.Info("moving the gateway to a new address", "from", found.Listen, "to", g.listen)
		g.past = found.PID
		g.child.Signal(syscall.SIGTERM) // it finishes its requests while the new gateway starts
		g.leave()
		g.child = nil
	}
	return g, nil
}

// childRecord is the saved state from which the next agent adopts the gateway.
type gatewayRecord struct {
	Trace
	Listen string `json:"listen"`
}

// gatewaySpec sizes the gateway's cgroup, which gets the CPU weight of one thread.
var gatewaySpec = &weirv1.TaskSpec{TaskId: "gateway", Role: weirv1.Role_ROLE_SERVE, Resources: &weirv1.Resources{CpuMillis: 1000}}

func (g *gateway) childFile() string { return filepath.Join(g.folder, "gateway.child") }

// adopt makes child the supervised process, and waits for it in the background.
func (g *gateway) adopt(child Lasting) {
	g.child, g.ended = child, make(chan struct{})
	go func(ended chan struct{}) { // returns when the gateway exits or is detached
		child.Wait()
		close(ended)
	}(g.ended)
}

func (g *gateway) lives() bool {
	if g.child == nil {
		return false
	}
	select {
	case <-g.ended:
		return false
	default:
		return true
	}
}

// dial connects to the gateway's Unix socket.
func (g *gateway) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	address, release, err := discovery.Socket(g.folder, discovery.SocketFile)
	if err != nil {
		return nil, err
	}
	defer release()
	return new(net.Dialer).DialContext(ctx, "unix", address)
}

// Run supervises the gateway until ctx is canceled, and passes each load report to onLoad.
func (g *gateway) run(ctx context.Context, take func(*weirv1.ServingLoad)) {
	log := g.launch().Output
	ticker := time.NewTicker(loadInterval)
	defer ticker.Stop()
	defer g.client.CloseIdleConnections()
	for {
		g.certify()
		load, err := g.ask(ctx)
		if err == nil {
			take(load)
		}
		// A response does not prove that the gateway is alive: its serving child keeps running for a while after the
		// process that owns the port has died.
		if pid := g.place().PID; err == nil && pid != g.past && traceOf(pid).lives() {
			g.pause = firstGatewayPause
			g.renew()
		} else if ctx.Err() == nil && g.keeper != nil && !g.lives() {
			g.start()
		}
		if err := shorten(log); err != nil {
			g.logger.Warn("cannot truncate the gateway log", "log", log, "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-g.death():
			wait(ctx, time.Until(g.next))
		}
	}
}

// updateCertificate writes the node's certificate for the gateway if it has changed.
func (g *gateway) certify() {
	if g.certificate == nil {
		return
	}
	newest := g.certificate()
	if newest == nil || newest == g.shown {
		return
	}
	content, err := pki.Encode(newest)
	if err == nil {
		err = atomicfile.Replace(filepath.Join(g.folder, discovery.CertificateFile), content)
	}
	if err != nil {
		g.logger.Warn("cannot update the gateway certificate; keeping the current one", "error", err)
		return
	}
	g.shown = newest
}

// exitChan returns a channel that is closed when the gateway exits, or nil if it is not running.
func (g *gateway) death() <-chan struct{} {
	if !g.lives() {
		return nil
	}
	return g.ended
}

// Sleep waits for d. It returns false if ctx is canceled first.
func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// fetchLoad returns the gateway's load since the previous call.
func (g *gateway) ask(ctx context.Context) (*weirv1.ServingLoad, error) {
	load := new(weirv1.ServingLoad)
	return load, g.get(ctx, "/load", load)
}

// ReloadRoutes makes the gateway read the routing table, and returns the index of the table that it uses.
func (g *gateway) reloadRoutes(ctx context.Context) (uint64, error) {
	applied := new(weirv1.RoutesApplied)
	err := g.get(ctx, "/routes", applied)
	return applied.Index, err
}

// get sends a request to the gateway's socket and decodes the response.
func (g *gateway) get(ctx context.Context, path string, into proto.Message) error {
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
func (g *gateway) renew() {
	found := g.place()
	if !g.lives() || found.PID != g.child.PID() || found.PID == g.told || found.Version == g.version {
		return
	}
	g.told = found.PID
	own, err := os.Executable()
	if err == nil {
		err = discovery.SetProgram(g.folder, own)
	}
	if err != nil {
		g.logger.Warn("cannot pass the new binary to the gateway; it reloads from its original path", "error", err)
	}
	g.logger.Info("upgrading the gateway to the new binary", "from", found.Version, "to", g.version)
	_ = syscall.Kill(found.PID, syscall.SIGHUP) // only the parent, not its process group; fails only if it has just exited
}

func (g *gateway) launch() Launch {
	return Launch{
		Spec: gatewaySpec, Environment: g.environment, Output: filepath.Join(g.folder, "gateway.log"),
		Arguments:    []string{"gateway", "--dir", g.folder, "--listen", g.listen},
		SparesOthers: true, // the serving child keeps responding until the next gateway is up
	}
}

// start starts a gateway, unless the restart backoff has not elapsed.
func (g *gateway) start() {
	if time.Now().Before(g.next) {
		return
	}
	g.next, g.pause = time.Now().Add(g.pause), min(2*g.pause, lastGatewayPause)
	log := g.launch().Output
	if g.child != nil && g.place().PID == g.child.PID() {
		g.logger.Warn("gateway exited; restarting it", "said", lastLine(log), "log", log)
	} else if g.child != nil {
		g.logger.Error("gateway exits during startup; this node cannot serve predictions", "address", g.listen, "said", lastLine(log), "log", log)
	}
	process, err := g.keeper.Start(g.launch())
	if err != nil {
		g.logger.Warn("cannot start the gateway", "error", err)
		return
	}
	g.adopt(process.(Lasting)) // because the launch has an Output
	if content, err := json.Marshal(gatewayRecord{Trace: g.child.Trace(), Listen: g.listen}); err == nil {
		_ = atomicfile.Replace(g.childFile(), content) // without the record, the next agent starts a second gateway, which finds the port in use and exits
	}
	g.logger.Info("gateway started", "pid", g.child.PID(), "address", g.listen, "log", log)
}

// Detach leaves the gateway running without supervision. Run must have returned.
func (g *gateway) leave() {
	if g.lives() {
		g.child.Leave()
		<-g.ended
	}
}

// Stop terminates the gateway, unless it is supervised externally. Run must have returned.
func (g *gateway) end() {
	if !g.lives() {
		return
	}
	g.child.Signal(syscall.SIGTERM)
	select {
	case <-g.ended:
	case <-time.After(gatewayGrace):
		g.child.Signal(syscall.SIGKILL)
		<-g.ended
	}
}
