package gateway

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/serve/discovery"
)

// listenControl opens the Unix socket for the agent. It atomically replaces the socket of a previous gateway, which may
// still be running.
func listenControl(dir string) (net.Listener, error) {
	name := fmt.Sprintf("%s.%d", discovery.SocketFile, os.Getpid())
	path := filepath.Join(dir, name)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	address, release, err := discovery.Socket(dir, name)
	if err != nil {
		return nil, err
	}
	defer release()
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: address, Net: "unix"})
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false) // By then the path may belong to a successor.
	if err := os.Rename(path, filepath.Join(dir, discovery.SocketFile)); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

func writeMessage(w http.ResponseWriter, m proto.Message) {
	content, err := proto.Marshal(m)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/x-protobuf")
	_, _ = w.Write(content) // If the agent disconnected, it retries.
}

// serveControl serves the control socket until ctx is done. See discovery.SocketFile for the endpoints.
func (g *Gateway) serveControl(ctx context.Context, control, listener net.Listener) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /load", func(w http.ResponseWriter, _ *http.Request) {
		load := g.load.report(time.Now())
		load.Overflow = g.overflowDemand.report()
		writeMessage(w, load)
	})
	mux.HandleFunc("GET /routes", func(w http.ResponseWriter, _ *http.Request) {
		g.routes.poll()
		applied := new(weirv1.RoutesApplied)
		if t := g.routes.table(); t != nil {
			applied.Index = t.routes.GetIndex()
		}
		writeMessage(w, applied)
	})
	mux.HandleFunc("POST /leave", func(http.ResponseWriter, *http.Request) { g.leaving.Store(true) })
	mux.HandleFunc("GET /socket", func(w http.ResponseWriter, _ *http.Request) {
		if err := sendSocket(w, listener); err != nil {
			g.cfg.Logger.Info("cannot pass the socket to another gateway", "error", err)
		}
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: timescale.Of(time.Second)}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	_ = server.Serve(control) // It returns when ctx is done.
}
