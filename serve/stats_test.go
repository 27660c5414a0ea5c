package serve

import (
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// rank reads the statistics while it holds metrics.mu, and statsFor needs a series. The two must not deadlock.
func TestRankDoesNotDeadlockWithNewStats(t *testing.T) {
	p := New(Config{Registry: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler)})
	v := &cacheEntry{loadedModel: new(loadedModel)}
	p.cache.entries[cacheKey{}] = v
	const stats = 20 * maxDedicatedSeries // Ranking starts only above maxDedicatedSeries.
	done := make(chan struct{})
	go func() {
		defer close(done)
		for version := range uint64(stats) {
			v.statsFor(p.metrics, "digits", version).recentRequests.Add(version)
		}
	}()
	for deadline := time.After(time.Minute); ; {
		ranked := make(chan struct{})
		go func() {
			defer close(ranked)
			p.metrics.rank(p.cache.allStats)
		}()
		select {
		case <-ranked:
		case <-deadline:
			t.Fatal("deadlock")
		}
		select {
		case <-done:
			if n := len(p.cache.allStats()); n != stats {
				t.Errorf("got statistics for %d versions, want %d", n, stats)
			}
			return
		default:
		}
	}
}
