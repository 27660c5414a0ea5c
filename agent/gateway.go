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

// gateway is the companion of an agent: the process that answers for all deployments at the address of the node. It outlives the agent,
// which asks it every second for its load, and starts another one if it is gone.
type gateway struct {
	folder  string
	listen  string // host:port
	version string
	// keeper starts it, with this environment; nil if somebody else does, a unit of systemd for example.
	keeper      Keeper
	environment []string
	logger      *slog.Logger
	client      *http.Client
	// certificate returns that of the node, see Config.
	certificate func() *tls.Certificate

	// Only open, run and end use the fields below, one after the other.
	child Lasting       // what this agent or an earlier one has started, or nil
	ended chan struct{} // closed when child has ended or was left
	told  int           // pid that was told of a newer program
	past  int           // pid of one that ends since it listens elsewhere
	pause time.Duration
	next  time.Time        // before it nothing is started
	shown *tls.Certificate // what its folder has
}

const (
	loadInterval = time.Second
	// A gateway that ends at once is started again after a pause, which doubles.
	firstGatewayPause = 100 * time.Millisecond
	lastGatewayPause  = 10 * time.Second
	// gatewayGrace is how long it may take to answer what is under way when all ends.
	gatewayGrace = 2 * time.Second
)

// place returns what the gateway has said of itself last; nothing if there was none.
func (g *gateway) place() discovery.Place {
	found, _ := discovery.Find(g.folder) // A damaged one is as good as none.
	return found
}

// openGateway finds the gateway that an earlier agent has started, and chooses the address at which the node answers: at the port given, or
// else at the one that it had before.
func (a *Agent) openGateway(keeper Keeper) (*gateway, error) {
	var found gatewayRecord
	g := &gateway{
		folder: a.serving.path, version: a.cfg.Version, environment: a.gatewayEnvironment(), logger: a.logger, pause: firstGatewayPause,
		certificate: a.cfg.Certificate,
	}
	g.certify()
	g.client = &http.Client{Timeout: loadInterval, Transport: &http.Transport{DialContext: g.dial}}
	if a.cfg.GatewayApart {
		_ = os.Remove(filepath.Join(g.folder, discovery.ProgramFile)) // Whoever starts it knows which program it is.
	} else {
		g.keeper = keeper
		if content, err := os.ReadFile(g.childFile()); err == nil && json.Unmarshal(content, &found) == nil {
			g.adopt(keeper.Find(g.launch(), found.Trace))
		}
	}
	port := a.cfg.ServePorts.First
	if port == 0 {
		_, text, _ := net.SplitHostPort(g.place().Address) // "" if there was none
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
		g.child.Signal(syscall.SIGTERM) // It answers what it has, beside the next one.
		g.leave()
		g.child = nil
	}
	return g, nil
}

// gatewayRecord is what an agent notes of the gateway that it has started.
type gatewayRecord struct {
	Trace
	Listen string `json:"listen"`
}

// gatewaySpec is what control groups know of it. It competes like a thread.
var gatewaySpec = &weirv1.TaskSpec{TaskId: "gateway", Role: weirv1.Role_ROLE_SERVE, Resources: &weirv1.Resources{CpuMillis: 1000}}

func (g *gateway) childFile() string { return filepath.Join(g.folder, "gateway.child") }

// adopt stays with a gateway to its end.
func (g *gateway) adopt(child Lasting) {
	g.child, g.ended = child, make(chan struct{})
	go func(ended chan struct{}) { // ends with the gateway, or when it is left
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

// dial reaches the gateway by its socket.
func (g *gateway) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	address, release, err := discovery.Socket(g.folder, discovery.SocketFile)
	if err != nil {
		return nil, err
	}
	defer release()
	return new(net.Dialer).DialContext(ctx, "unix", address)
}

// run looks after the gateway until ctx ends. take gets its load.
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
		// The process that answers goes on for a while after that which keeps the address has died.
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

// certify lets the gateway show the newest certificate of the node.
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

// death returns a channel that is closed when the gateway ends, if it lives.
func (g *gateway) death() <-chan struct{} {
	if !g.lives() {
		return nil
	}
	return g.ended
}

// wait returns after a time, or when ctx ends.
func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// ask returns what the gateway has seen since the last question.
func (g *gateway) ask(ctx context.Context) (*weirv1.ServingLoad, error) {
	load := new(weirv1.ServingLoad)
	return load, g.get(ctx, "/load", load)
}

// reloadRoutes makes the gateway read the routing table, and returns the index of the one that it uses.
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
	defer response.Body.Close() // was only read
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the gateway returned %s", response.Status)
	}
	return proto.Unmarshal(content, into)
}

// renew lets a gateway of another release take the program that is there now. It keeps its port, and answers what is under way.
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
	_ = syscall.Kill(found.PID, syscall.SIGHUP) // alone, not its children; it has ended in this moment if that fails
}

func (g *gateway) launch() Launch {
	return Launch{
		Spec: gatewaySpec, Environment: g.environment, Output: filepath.Join(g.folder, "gateway.log"),
		Arguments:    []string{"gateway", "--dir", g.folder, "--listen", g.listen},
		SparesOthers: true, // the process that answers does so until the next gateway is there
	}
}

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
	g.adopt(process.(Lasting)) // since its Launch has an Output
	if content, err := json.Marshal(gatewayRecord{Trace: g.child.Trace(), Listen: g.listen}); err == nil {
		_ = atomicfile.Replace(g.childFile(), content) // without it, another one is started later, finds the port taken and ends
	}
	g.logger.Info("gateway started", "pid", g.child.PID(), "address", g.listen, "log", log)
}

// leave lets the gateway go on without this agent. run has returned.
func (g *gateway) leave() {
	if g.lives() {
		g.child.Leave()
		<-g.ended
	}
}

// end ends the gateway if it was started here. run has returned.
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
