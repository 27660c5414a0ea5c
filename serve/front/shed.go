package front

import (
	"context"
	"io"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
)

// shed returns the rejection of a large prediction request whose body need not be buffered, because the handler has no
// capacity for it (X10). Otherwise it returns nil. size is negative if it is unknown.
func (s *Server) shed(ctx context.Context, r *protocol.Request, size int64, isEncrypted bool) *protocol.Answer {
	if size <= mux.SmallBytes || size > s.cfg.MaxBodyBytes || s.cfg.Shed == nil || !r.IsPrediction() || r.CheckPlace() != nil {
		return nil
	}
	a := s.cfg.Shed(r, size)
	if a != nil {
		span := s.cfg.Tracer.StartRequest(r)
		span.SetURL(r, isEncrypted)
		span.End(r, a, nil)
		s.logFailure(ctx, r, a)
	}
	return a
}

// discard skips the next n bytes of a connection, and reports whether all of them arrived.
func (c *fastConn) discard(n int64) bool {
	buffered, _ := c.r.Discard(int(min(n, int64(c.r.Buffered())))) // cannot fail: the bytes are buffered
	return discardConn(c.conn, n-int64(buffered)) == nil
}

// discardReader reads and drops n bytes.
func discardReader(r io.Reader, n int64) error {
	buffer := mux.GetBuffer(mux.SmallBytes) // io.Discard reads only 8 KiB at a time.
	defer mux.PutBuffer(buffer)
	for n > 0 {
		read, err := io.ReadFull(r, buffer[:min(n, int64(len(buffer)))])
		if err != nil {
			return err
		}
		n -= int64(read)
	}
	return nil
}

// NewRequestCounter registers the counter of prediction requests. A serving process counts the requests that reach it, and
// a gateway counts the requests that it sheds on the process's behalf, so that the sum covers all requests. registry may be
// nil.
func NewRequestCounter(registry prometheus.Registerer) *prometheus.CounterVec {
	return promauto.With(registry).NewCounterVec(prometheus.CounterOpts{
		Name: "weir_inference_requests_total", Help: "Prediction requests, by the HTTP status that corresponds to the response.",
	}, []string{"model", "version", "code"})
}
