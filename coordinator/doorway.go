package coordinator

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/coordinator/console"
	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
)

// doorway lets gRPC and HTTP share a port, by TLS and in clear: whoever connects speaks first, and gRPC begins with the preface of HTTP/2.
type doorway struct {
	net.Listener
	secure     *tls.Config
	pins       func() pki.Pins // whose certificates say who calls
	grpc, http *entrance
	opening    sync.WaitGroup // connections whose first bytes have not come
}

// http2Preface begins every connection of HTTP/2 (RFC 9113, section 3.4). No request of HTTP/1 begins so.
const http2Preface = "PRI "

// helloTimeout is how long a connection may stay silent at first.
const helloTimeout = 20 * time.Second

func newDoorway(listener net.Listener, papers *papers) *doorway {
	// Browsers take the first protocol, clients of gRPC know the second one alone.
	secure := pki.Server(papers.show, []string{"http/1.1", "h2"})
	return &doorway{Listener: listener, secure: secure, pins: papers.pins, grpc: newEntrance(listener), http: newEntrance(listener)}
}

// run takes connections until the listener is closed.
func (d *doorway) run() error {
	defer d.opening.Wait()
	defer d.http.close()
	defer d.grpc.close()
	for {
		conn, err := d.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			if temporary, ok := err.(interface{ Temporary() bool }); ok && temporary.Temporary() { //nolint:staticcheck // as net/http does
				time.Sleep(5 * time.Millisecond)
				continue
			}
			return err
		}
		d.opening.Go(func() { d.sort(conn) })
	}
}

// sort waits for the first bytes of a connection and passes it on.
func (d *doorway) sort(conn net.Conn) {
	err := conn.SetDeadline(time.Now().Add(helloTimeout))
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		select {
		case <-d.grpc.closed:
			_ = conn.SetReadDeadline(time.Now()) // ends the wait below
		case <-stop:
		}
	}()
	guest, entrance, openErr := d.open(conn)
	if err = errors.Join(err, openErr, conn.SetDeadline(time.Time{})); err != nil {
		_ = conn.Close() // it came to see whether somebody listens, is silent, or does not trust us
		return
	}
	entrance.pass(guest)
}

// open finds out what a connection speaks.
func (d *doorway) open(conn net.Conn) (*guest, *entrance, error) {
	how := arrival{here: pki.ThisMachine(conn)}
	peeked := pki.NewPeeked(conn)
	first, err := peeked.Peek(1)
	if err != nil {
		return nil, nil, err
	}
	if first[0] == pki.StartsTLS {
		secured := tls.Server(peeked, d.secure)
		if err := secured.Handshake(); err != nil {
			return nil, nil, err
		}
		how.secure = true
		how.who, _ = d.pins().Identify(secured.ConnectionState(), time.Now()) // whoever has no certificate of ours needs a token
		peeked = pki.NewPeeked(secured)
	}
	preface, err := peeked.Peek(len(http2Preface))
	if err != nil {
		return nil, nil, err
	}
	if string(preface) == http2Preface {
		return &guest{peeked, how}, d.grpc, nil
	}
	return &guest{peeked, how}, d.http, nil
}

// entrance is the listener of one protocol.
type entrance struct {
	listener net.Listener
	conns    chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func newEntrance(listener net.Listener) *entrance {
	return &entrance{listener: listener, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (e *entrance) pass(conn net.Conn) {
	select {
	case e.conns <- conn:
	case <-e.closed:
		_ = conn.Close() // nobody used it
	}
}

func (e *entrance) close() { e.once.Do(func() { close(e.closed) }) }

// Accept implements net.Listener.
func (e *entrance) Accept() (net.Conn, error) {
	select {
	case conn := <-e.conns:
		return conn, nil
	case <-e.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It closes the port: the protocols come and go together.
func (e *entrance) Close() error {
	e.close()
	return e.listener.Close()
}

// Addr implements net.Listener.
func (e *entrance) Addr() net.Addr { return e.listener.Addr() }

// interfaces passes requests of MLflow's clients to theirs, and all others to our own.
func interfaces(own, clients http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, path := range append([]string{"/api/2.0/", "/api/3.0/"}, mlflow.Paths...) {
			if strings.HasPrefix(r.URL.Path, path) {
				clients.ServeHTTP(w, r)
				return
			}
		}
		own.ServeHTTP(w, r)
	})
}

// hosts are the names and addresses under which people reach the coordinators, as far as the configuration says.
func (c *Coordinator) hosts() []string {
	hosts := slices.Clone(c.cfg.Hostnames)
	for _, peer := range c.cfg.Peers {
		if host, _, err := net.SplitHostPort(peer.Address); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// serveHTTP answers programs without gRPC until ctx ends. Their requests become calls of whichever coordinator leads.
func (c *Coordinator) serveHTTP(ctx context.Context, listener net.Listener) error {
	hosts := c.hosts()
	if c.papers.public != nil {
		hosts = append(hosts, c.papers.public.names()...)
	}
	addresses := []string{c.self.Address}
	for _, peer := range c.cfg.Peers {
		if peer.ID != c.cfg.ID {
			addresses = append(addresses, peer.Address)
		}
	}
	client, err := control.New(control.Config{
		Addresses: append(addresses, c.cfg.Join...), Keys: c.papers.strangerKeys, Older: c.mayBeOlder, Dial: c.network.Dial,
	})
	if err != nil {
		return err
	}
	defer client.Close()
	// What browsers have been given follows from the secret of the cluster.
	var handler atomic.Pointer[http.Handler]
	renew := func() (changed <-chan struct{}) {
		changed = c.ring.watch()
		secret := c.ring.current()
		leader := passingOn{client.Conn(), secret}
		next := c.keepSafe(console.New(
			console.Config{
				Files: c.cfg.Console, Token: secret, Leader: leader, Hosts: hosts, Programs: mlflow.Paths, SignIn: c.cfg.SignIn,
				Secure: func(r *http.Request) bool { return arrivalOf(r.Context()).secure },
				Bearer: func(token string, until time.Time) string { return browserToken(secret, token, until) },
			},
			interfaces(httpapi.New(leader, hosts), httpapi.Guard(hosts, mlflow.Door(leader))),
		))
		handler.Store(&next)
		return changed
	}
	changed := renew()
	server := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*handler.Load()).ServeHTTP(w, r) }),
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			ctx = context.WithValue(ctx, addressKey{}, hostOnly(conn.RemoteAddr().String()))
			return context.WithValue(ctx, arrivalKey{}, conn.(*guest).arrival)
		},
	}
	var closing sync.WaitGroup
	closing.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-changed:
				changed = renew()
			}
		}
		_ = server.Close() // nothing depends on how the connections end
	})
	err = server.Serve(listener)
	if ctx.Err() != nil || errors.Is(err, http.ErrServerClosed) {
		err = nil
	}
	closing.Wait()
	return err
}
