package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/model"
)

const (
	overloadGateway = "serving/gateway/overload"
	overloadProcess = "serving/process/overload"
	// overloadFactor is the offered load as a multiple of the capacity.
	overloadFactor = 4
	// batchImages is the number of images in a request. They take 500 KB as JSON.
	batchImages = 64
	// capacityClients is enough clients to keep one CPU busy, and too few to fill the queue.
	capacityClients = 4
	// maxConnections keeps the unread requests of a slow server from exhausting the kernel's memory for sockets.
	maxConnections = 1000
)

// servingOverload measures the goodput of a server that is offered overloadFactor times its capacity, in large JSON
// requests on new connections. The reference is that capacity. On Linux, the gateway and the serving process share one
// CPU, and the clients have the others.
func servingOverload(ctx context.Context, all *suite, dir string) (err error) {
	if !all.isSelected(overloadGateway) && !all.isSelected(overloadProcess) {
		return nil
	}
	s := &servingCluster{dir: dir}
	defer func() { err = errors.Join(err, s.stop()) }()
	restore, err := reserveCPU(func() error { return s.start(ctx, all.options, "replica") })
	defer restore()
	if err != nil {
		return err
	}
	for _, target := range []struct{ name, address string }{{overloadGateway, s.gateway}, {overloadProcess, s.models}} {
		l := &batchLoad{address: target.address, request: batchRequest()}
		if err := all.run(ctx, benchmark{
			name: target.name, unit: "answers/s", clock: "wall", referenceName: "the same server at its capacity", value: l.goodput, reference: l.capacity,
		}); err != nil {
			return err
		}
	}
	return nil
}

// batchRequest returns a raw HTTP prediction request for batchImages images as JSON.
func batchRequest() []byte {
	body := fmt.Appendf(nil, `{"inputs":[{"name":%q,"shape":[%d,%d],"datatype":"FP32","data":[`, model.FeaturesInput, batchImages, pixels)
	for i := range batchImages * pixels {
		body = fmt.Appendf(body, "%.7f,", float64(i%256)/255)
	}
	body = append(bytes.TrimSuffix(body, []byte(",")), "]}]}"...)
	return fmt.Appendf(nil, "POST /v2/models/fashion/infer HTTP/1.1\r\nHost: weir\r\nConnection: close\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

// batchLoad sends one request repeatedly, each time on a new connection.
type batchLoad struct {
	address string
	request []byte
	peak    float64 // the last measured capacity, in requests per second
}

// send sends the whole request before it reads the response, as most clients do. It reports whether the request was
// served. A refusal is not an error, but every other failure, such as a connection reset, is.
func (l *batchLoad) send(ctx context.Context) (served bool, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", l.address)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	if _, err := conn.Write(l.request); err != nil {
		return false, err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch response.StatusCode {
	case http.StatusOK, http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return response.StatusCode == http.StatusOK, err
	}
	return false, fmt.Errorf("bench: %s: %s", response.Status, body)
}

// capacity measures requests per second in a closed loop, for five times budget. It fails if a request is refused.
func (l *batchLoad) capacity(ctx context.Context, budget time.Duration) (float64, error) {
	var count atomic.Int64
	clients, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	for range capacityClients {
		clients.Go(func() error {
			for count.Load() == 0 || time.Since(start) < 5*budget {
				if served, err := l.send(ctx); err != nil {
					return err
				} else if !served {
					return errors.New("bench: a request was refused below capacity")
				}
				count.Add(1)
			}
			return nil
		})
	}
	err := clients.Wait()
	l.peak = float64(count.Load()) / time.Since(start).Seconds()
	return l.peak, err
}

// goodput measures served requests per second in an open loop. After a warm-up in which the queue fills, it counts
// responses for ten times the budget. Requests keep arriving throughout.
func (l *batchLoad) goodput(ctx context.Context, budget time.Duration) (float64, error) {
	if l.peak == 0 {
		if _, err := l.capacity(ctx, budget); err != nil {
			return 0, err
		}
	}
	var count atomic.Int64
	clients, ctx := errgroup.WithContext(ctx)
	clients.SetLimit(maxConnections)
	interval := time.Duration(float64(time.Second) / (overloadFactor * l.peak))
	next := time.Now()
	start := next.Add(2 * budget)
	for ; ctx.Err() == nil && (count.Load() == 0 || time.Since(start) < 10*budget); next = next.Add(interval) {
		time.Sleep(time.Until(next))
		clients.Go(func() error {
			served, err := l.send(ctx)
			if served && time.Now().After(start) {
				count.Add(1)
			}
			return err
		})
	}
	rate := float64(count.Load()) / time.Since(start).Seconds()
	if lag := time.Since(next); lag > max(budget, 100*time.Millisecond) {
		fmt.Fprintf(os.Stderr, "warning: the clients fell %v behind, so the load was less than %d times the capacity\n",
			lag.Round(time.Millisecond), overloadFactor)
	}
	return rate, clients.Wait()
}
