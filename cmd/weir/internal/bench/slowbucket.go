package bench

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// slowBucket is an S3 bucket in memory that delays each request, as a cloud's store does, and records when it ran.
type slowBucket struct {
	// url is the blob store for a cluster. Requests to ownURL are neither delayed nor recorded.
	url, ownURL string
	stop        func() error

	mu       sync.Mutex // guards requests
	requests []period
}

type period struct{ start, end time.Time }

func startSlowBucket(latency time.Duration) (*slowBucket, error) {
	const ownPrefix = "/own"
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b, s3 := new(slowBucket), gofakes3.New(s3mem.New(), gofakes3.WithAutoBucket(true), gofakes3.WithoutVersioning()).Server()
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, ownPrefix+"/") {
			http.StripPrefix(ownPrefix, s3).ServeHTTP(w, r)
			return
		}
		start := time.Now()
		time.Sleep(latency)
		s3.ServeHTTP(w, r)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.requests = append(b.requests, period{start, time.Now()})
	})}
	server.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // It would report each canceled request.
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	b.url = "s3://bench?anonymous=true&region=any&use_path_style=true&endpoint=http://" + listener.Addr().String()
	b.ownURL = b.url + ownPrefix
	b.stop = func() error {
		closeErr := server.Close()
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return closeErr
	}
	return b, nil
}

// load returns the requests that started within a period. A nil bucket has none.
func (b *slowBucket) load(within period) (load StoreLoad) {
	if b == nil {
		return load
	}
	b.mu.Lock()
	requests := slices.Clone(b.requests)
	b.mu.Unlock()
	slices.SortFunc(requests, func(x, y period) int { return x.start.Compare(y.start) })
	var busyUntil time.Time
	for _, r := range requests {
		if r.start.Before(within.start) || !r.start.Before(within.end) {
			continue
		}
		load.Requests++
		load.RequestSeconds += r.end.Sub(r.start).Seconds()
		if r.start.After(busyUntil) {
			busyUntil = r.start
		}
		if r.end.After(busyUntil) {
			load.BusySeconds += r.end.Sub(busyUntil).Seconds()
			busyUntil = r.end
		}
	}
	return load
}

// StoreLoad describes the requests to a bucket.
type StoreLoad struct {
	Requests int `json:"requests,omitempty"`
	// RequestSeconds is the sum of their durations, and BusySeconds the time in which at least one was in flight.
	RequestSeconds float64 `json:"request_seconds,omitempty"`
	BusySeconds    float64 `json:"store_busy_seconds,omitempty"`
}

// InFlight returns the mean number of requests in flight while there was any.
func (l StoreLoad) InFlight() float64 { return l.RequestSeconds / l.BusySeconds }
