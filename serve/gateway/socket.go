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
	"github.com/weir-ml/weir/internal/serve/discovery"
)

// listenBeside announces the socket. It takes the place of one that another gateway has left, or will leave.
func listenBeside(folder string) (net.Listener, error) {
	name := fmt.Sprintf("%s.%d", discovery.SocketFile, os.Getpid())
	path := filepath.Join(folder, name)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	near, release, err := discovery.Socket(folder, name)
	if err != nil {
		return nil, err
	}
	defer release()
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: near, Net: "unix"})
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false) // By then it may be another one's.
	if err := os.Rename(path, filepath.Join(folder, discovery.SocketFile)); err != nil {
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
	_, _ = w.Write(content) // an agent that has gone asks again
}

// tell answers the agent until ctx ends.
func (g *Gateway) tell(ctx context.Context, beside, listener net.Listener) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /load", func(w http.ResponseWriter, _ *http.Request) {
		writeMessage(w, g.load.report(time.Now()))
	})
	mux.HandleFunc("GET /routes", func(w http.ResponseWriter, _ *http.Request) {
		g.routes.look()
		applied := new(weirv1.RoutesApplied)
		if t := g.routes.table(); t != nil {
			applied.Index = t.routes.GetIndex()
		}
		writeMessage(w, applied)
	})
	mux.HandleFunc("GET /socket", func(w http.ResponseWriter, _ *http.Request) {
		if err := give(w, listener); err != nil {
			g.cfg.Logger.Info("cannot pass the socket to another gateway", "error", err)
		}
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Second}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	_ = server.Serve(beside) // It ends with ctx.
}
