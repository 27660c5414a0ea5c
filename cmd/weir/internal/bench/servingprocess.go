package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/gateway"
)

func openDirStore(ctx context.Context, dir string) (blob.Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return blob.Open(ctx, blob.DirectoryURL(dir))
}

// servingProcesses maps each kind of child process of the Serving benchmark to its main function, which serves on
// listener until ctx is canceled.
var servingProcesses = map[string]func(ctx context.Context, listener net.Listener, dir string) error{
	"hello": func(ctx context.Context, listener net.Listener, _ string) error {
		response := bytes.Repeat([]byte("a"), responseBytes)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body) // Errors mean that the client disconnected.
			w.Header().Set("Content-Type", "application/octet-stream")
			_, _ = w.Write(response)
		})}
		defer context.AfterFunc(ctx, func() { _ = server.Close() })()
		_ = server.Serve(listener) // Returns when ctx is canceled.
		return nil
	},
	"empty": func(ctx context.Context, listener net.Listener, _ string) error {
		server := front.New(front.Config{
			Handler: constantHandler{bytes.Repeat([]byte("a"), responseBytes)}, Logger: slog.New(slog.DiscardHandler), Frames: true,
		})
		defer context.AfterFunc(ctx, func() { _ = server.Shutdown(ctx) })()
		return server.Serve(listener)
	},
	"models": func(ctx context.Context, listener net.Listener, dir string) error {
		return serveFashion(ctx, listener, dir, runtime.GOMAXPROCS(0))
	},
	"replica": func(ctx context.Context, listener net.Listener, dir string) error {
		slots := runtime.GOMAXPROCS(0)
		runtime.GOMAXPROCS(slots + 2) // As in a cluster, so that requests are read while all slots are busy.
		return serveFashion(ctx, listener, dir, slots)
	},
	"gateway": func(ctx context.Context, listener net.Listener, dir string) error {
		g, err := gateway.New(gateway.Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		return g.Run(ctx, listener, func() error { return nil })
	},
}

// serveFashion runs a serving process with the network of writeFashion.
func serveFashion(ctx context.Context, listener net.Listener, dir string, slots int) error {
	store, err := openDirStore(ctx, filepath.Join(dir, "store"))
	if err != nil {
		return err
	}
	orders := make(chan *weirv1.TaskOrder, 1)
	held := &weirv1.HeldModel{Deployment: "fashion", Versions: []*weirv1.ServedVersion{{Model: "fashion", Version: 1, Prefix: "models/fashion/1"}}}
	orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: &weirv1.HeldModels{Models: []*weirv1.HeldModel{held}}}}
	return serve.Run(ctx, serve.Config{Listener: listener, Store: store, Places: slots, Logger: slog.New(slog.DiscardHandler)}, staticSession{orders})
}

// constantHandler returns a fixed response without running a model.
type constantHandler struct{ response []byte }

func (h constantHandler) Answer(context.Context, *protocol.Request) *protocol.Answer {
	return &protocol.Answer{Code: http.StatusOK, Header: protocol.Header{ContentType: "application/octet-stream", JSONBytes: -1}, Body: h.response}
}

// staticSession is a task session without a coordinator. It supplies preset orders and discards reports.
type staticSession struct{ orders chan *weirv1.TaskOrder }

func (s staticSession) Orders() <-chan *weirv1.TaskOrder                { return s.orders }
func (staticSession) Deliver(context.Context, *weirv1.TaskReport) error { return nil }

// runServingProcess runs a child process of the Serving benchmark. It prints its address to out and serves until in is
// closed.
func runServingProcess(ctx context.Context, kind, dir string, in io.Reader, out io.Writer) error {
	response := servingProcesses[kind]
	if response == nil {
		return fmt.Errorf("bench: unknown process %q", kind)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Fprintln(out, listener.Addr())
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // The read cannot be interrupted, so this goroutine may live until the process exits.
		defer cancel()
		_, _ = io.Copy(io.Discard, in)
	}()
	return response(ctx, listener, dir)
}
