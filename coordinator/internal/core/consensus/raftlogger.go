package consensus

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// RaftLogger adapts slog to hclog.Logger for hashicorp/raft. It lowers each message by one level, because elections and
// unreachable peers are routine and need no operator action. Raft reports an unreachable peer several times a second,
// so repeats within a minute are logged at debug level.
type RaftLogger struct {
	logger  *slog.Logger
	repeats *repeatFilter
}

// NewRaftLogger returns a logger for hashicorp/raft that writes to logger.
func NewRaftLogger(logger *slog.Logger) RaftLogger {
	return RaftLogger{logger, &repeatFilter{last: make(map[string]time.Time)}}
}

// repeatFilter records when each message was last logged.
type repeatFilter struct {
	mu   sync.Mutex // guards last
	last map[string]time.Time
}

// isRepeat reports whether the same message, with the same first attribute, was logged in the last minute.
func (f *repeatFilter) isRepeat(message string, args []any) bool {
	const window = time.Minute
	if len(args) > 1 {
		message += fmt.Sprint(args[1]) // the value of the first attribute
	}
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.last, func(_ string, loggedAt time.Time) bool { return now.Sub(loggedAt) >= window })
	if _, known := f.last[message]; known {
		return true
	}
	f.last[message] = now
	return false
}

func (l RaftLogger) Log(level hclog.Level, message string, args ...any) {
	to := slog.LevelDebug
	switch level {
	case hclog.Error:
		to = slog.LevelWarn
	case hclog.Warn:
		to = slog.LevelInfo
	}
	if to > slog.LevelDebug && l.repeats.isRepeat(message, args) {
		to = slog.LevelDebug
	}
	l.logger.Log(context.Background(), to, "raft: "+message, args...)
}

func (l RaftLogger) Trace(message string, args ...any) { l.Log(hclog.Trace, message, args...) }

func (l RaftLogger) Debug(message string, args ...any) { l.Log(hclog.Debug, message, args...) }

func (l RaftLogger) Info(message string, args ...any) { l.Log(hclog.Info, message, args...) }

func (l RaftLogger) Warn(message string, args ...any) { l.Log(hclog.Warn, message, args...) }

func (l RaftLogger) Error(message string, args ...any) { l.Log(hclog.Error, message, args...) }

func (RaftLogger) IsTrace() bool { return false }

func (l RaftLogger) IsDebug() bool { return l.logger.Enabled(context.Background(), slog.LevelDebug) }

func (l RaftLogger) IsInfo() bool { return l.IsDebug() }

func (RaftLogger) IsWarn() bool { return true }

func (RaftLogger) IsError() bool { return true }

func (RaftLogger) ImpliedArgs() []any { return nil }

func (l RaftLogger) With(args ...any) hclog.Logger {
	return RaftLogger{l.logger.With(args...), l.repeats}
}

func (RaftLogger) Name() string { return "raft" }

func (l RaftLogger) Named(string) hclog.Logger { return l }

func (l RaftLogger) ResetNamed(string) hclog.Logger { return l }

func (RaftLogger) SetLevel(hclog.Level) {}

func (RaftLogger) GetLevel() hclog.Level { return hclog.NoLevel }

func (l RaftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return l.StandardLogger(nil).Writer()
}

func (l RaftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.logger.Handler(), slog.LevelDebug)
}
