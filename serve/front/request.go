package front

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
)

func traceContext(header http.Header) protocol.TraceContext {
	return protocol.TraceContext{Parent: header.Get(headerTraceParent), State: strings.Join(header.Values(headerTraceState), ",")}
}

// answer passes an admitted request to the handler, in a span if it is sampled.
func (s *Server) answer(ctx context.Context, r *protocol.Request, isEncrypted bool) *protocol.Answer {
	span := s.cfg.Tracer.StartRequest(r)
	span.SetURL(r, isEncrypted)
	a := s.cfg.Handler.Answer(ctx, r)
	span.End(r, a, nil)
	if a.Code >= http.StatusBadRequest && r.IsPrediction() {
		s.logFailure(ctx, r, a)
	}
	return a
}

// logFailure logs a failed prediction request. Server errors are logged as warnings, up to maxWarningsPerSecond. All
// other failures are logged at debug level.
func (s *Server) logFailure(ctx context.Context, r *protocol.Request, a *protocol.Answer) {
	level := slog.LevelDebug
	if a.Code >= http.StatusInternalServerError && s.warnings.allow() {
		level = slog.LevelWarn
	}
	if s.cfg.Logger.Enabled(ctx, level) {
		s.cfg.Logger.Log(ctx, level, "prediction request failed",
			"request_id", r.RequestID, "deployment", r.Deployment, "status", a.Code, "error", mux.ErrorMessage(a))
	}
}

const maxWarningsPerSecond = 10

// rateLimit counts events in the current second. It is safe for concurrent use.
type rateLimit struct{ second, count atomic.Int64 }

func (l *rateLimit) allow() bool {
	if now := time.Now().Unix(); l.second.Swap(now) != now {
		l.count.Store(0)
	}
	return l.count.Add(1) <= maxWarningsPerSecond
}
