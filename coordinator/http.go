package coordinator

import (
	"context"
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
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/internal/control"
)

// routeAPIs routes MLflow requests to mlflowAPI and all others to weirAPI.
func routeAPIs(weirAPI, mlflowAPI http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, path := range append([]string{"/api/2.0/", "/api/3.0/"}, mlflow.Paths...) {
			if strings.HasPrefix(r.URL.Path, path) {
				mlflowAPI.ServeHTTP(w, r)
				return
			}
		}
		weirAPI.ServeHTTP(w, r)
	})
}

// hosts returns the configured host names and addresses of the coordinators.
func (c *Coordinator) hosts() []string {
	hosts := slices.Clone(c.cfg.Hostnames)
	for _, peer := range c.cfg.Peers {
		if host, _, err := net.SplitHostPort(peer.Address); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// serveHTTP serves the console, the HTTP API and the MLflow API until ctx is canceled and the requests are drained.
// Requests are forwarded to the leader as gRPC calls.
func (c *Coordinator) serveHTTP(ctx context.Context, listener net.Listener) error {
	hosts := append(c.hosts(), c.certs.PublicNames()...)
	addresses := []string{c.self.Address}
	for _, peer := range c.cfg.Peers {
		if peer.ID != c.cfg.ID {
			addresses = append(addresses, peer.Address)
		}
	}
	client, err := control.New(control.Config{
		Addresses: append(addresses, c.cfg.Join...), Keys: c.certs.AnonymousKeys, Dial: c.network.Dial,
	})
	if err != nil {
		return err
	}
	defer client.Close()
	// Browser credentials derive from the cluster secret, so the handler is rebuilt when the secret rotates.
	var handler atomic.Pointer[http.Handler]
	rebuild := func() (changed <-chan struct{}) {
		changed = c.ring.Changed()
		secret := c.ring.Current()
		leader := auth.ForwardOrigin(client.Conn(), secret)
		next := c.requireTLS(console.New(
			console.Config{
				Files: c.cfg.Console, Token: secret, Leader: leader, Hosts: hosts, Programs: mlflow.Paths, SignIn: c.cfg.SignIn,
				Secure: func(r *http.Request) bool { return portmux.FromContext(r.Context()).Secure },
				Bearer: func(token string, expiry time.Time) string { return keyring.BrowserToken(secret, token, expiry) },
			},
			routeAPIs(httpapi.New(leader, hosts), httpapi.Guard(hosts, mlflow.NewProxy(leader))),
		))
		handler.Store(&next)
		return changed
	}
	changed := rebuild()
	requests := newDrainer(ctx, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*handler.Load()).ServeHTTP(w, r) }))
	requestCtx, cancelRequests := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelRequests()
	server := &http.Server{
		Handler:           requests,
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		BaseContext: func(net.Listener) context.Context { return requestCtx },
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return portmux.ConnContext(auth.WithRemoteAddr(ctx, conn.RemoteAddr()), conn)
		},
	}
	var closeWG sync.WaitGroup
	closeWG.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-changed:
				changed = rebuild()
			}
		}
		requests.drain(server)
	})
	err = server.Serve(listener)
	if ctx.Err() != nil || errors.Is(err, http.ErrServerClosed) {
		err = nil
	}
	closeWG.Wait()
	return err
}

// requireTLS rejects plaintext requests from other machines if the cluster requires TLS. Browsers are redirected to
// HTTPS.
func (c *Coordinator) requireTLS(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !c.auth.LacksTLS(portmux.FromContext(r.Context())):
			next.ServeHTTP(w, r)
		case r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html"):
			http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		default:
			httpapi.WriteError(w, http.StatusUpgradeRequired, "encryption_required",
				"this cluster requires TLS; use https://"+r.Host+" with the certificate from 'weir api --certificate'")
		}
	})
}
