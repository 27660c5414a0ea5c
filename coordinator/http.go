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
	"github.com/weir-ml/weir/coordinator/internal/keyring"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/internal/control"
)

// routeAPIs passes requests of MLflow's clients to theirs, and all others to our own.
func routeAPIs(own, clients http.Handler) http.Handler {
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
	hosts := append(c.hosts(), c.certs.PublicNames()...)
	addresses := []string{c.self.Address}
	for _, peer := range c.cfg.Peers {
		if peer.ID != c.cfg.ID {
			addresses = append(addresses, peer.Address)
		}
	}
	client, err := control.New(control.Config{
		Addresses: append(addresses, c.cfg.Join...), Keys: c.certs.AnonymousKeys, Older: c.node.MayHaveOlderPeers, Dial: c.network.Dial,
	})
	if err != nil {
		return err
	}
	defer client.Close()
	// What browsers have been given follows from the secret of the cluster.
	var handler atomic.Pointer[http.Handler]
	renew := func() (changed <-chan struct{}) {
		changed = c.ring.Changed()
		secret := c.ring.Current()
		leader := auth.ForwardOrigin(client.Conn(), secret)
		next := c.requireTLS(console.New(
			console.Config{
				Files: c.cfg.Console, Token: secret, Leader: leader, Hosts: hosts, Programs: mlflow.Paths, SignIn: c.cfg.SignIn,
				Secure: func(r *http.Request) bool { return portmux.FromContext(r.Context()).Secure },
				Bearer: func(token string, until time.Time) string { return keyring.BrowserToken(secret, token, until) },
			},
			routeAPIs(httpapi.New(leader, hosts), httpapi.Guard(hosts, mlflow.Door(leader))),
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
			return portmux.ConnContext(auth.WithRemoteAddr(ctx, conn.RemoteAddr()), conn)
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

// requireTLS refuses requests in clear from other machines, and leads browsers to the safe address.
func (c *Coordinator) requireTLS(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !c.auth.LacksTLS(portmux.FromContext(r.Context())):
			next.ServeHTTP(w, r)
		case r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html"):
			http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		default:
			httpapi.Refuse(w, http.StatusUpgradeRequired, "encryption_required",
				"this cluster requires TLS; use https://"+r.Host+" with the certificate from 'weir api --certificate'")
		}
	})
}
