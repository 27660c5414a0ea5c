package clock

import (
	"context"
	"encoding/json"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// historyKey holds the history in the blob store, beside the data that it protects. It thus survives a restore.
	historyKey      = "cluster/clock"
	maxHistoryBytes = 1 << 20
	saveInterval    = 5 * time.Minute
)

// DeletionTime returns the time from which the age of data must be computed before deleting it. It is earlier than Now after
// a jump, and while another clock disputes the leader's. The first call of a term reads the blob store.
func (g *Guard) DeletionTime(ctx context.Context) (time.Time, error) {
	if err := g.loadHistory(ctx); err != nil {
		return time.Time{}, err
	}
	now, err := g.Now(ctx)
	if err != nil {
		return time.Time{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	lag, _ := g.history.lag()
	return now.Add(-max(lag, g.peers.disputed())), nil
}

// MayBeBehind reports whether there is reason to believe that the last result of Now was too early. If there is none, a
// later time in the state comes from a clock that was ahead.
func (g *Guard) MayBeBehind() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.history == nil || g.history.Setback != nil
}

// loadHistory reads the history of earlier leaders, unless that has been done. A missing or damaged history starts empty.
func (g *Guard) loadHistory(ctx context.Context) error {
	g.mu.Lock()
	isLoaded := g.history != nil
	g.mu.Unlock()
	if isLoaded {
		return nil
	}
	content, err := g.blobs.Get(ctx, historyKey, maxHistoryBytes)
	if err != nil && !blob.IsLost(err) {
		return err
	}
	loaded := new(history)
	if err == nil && json.Unmarshal(content, loaded) != nil {
		g.cfg.Logger.Warn("replacing the damaged history of the clock", "key", historyKey)
		loaded = new(history)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.history == nil {
		g.history = loaded
		g.readAccepted() // The history must never be used without the current time.
	}
	return nil
}

// keepHistory loads the history, and then saves it periodically and after each jump, until ctx is canceled.
func (g *Guard) keepHistory(ctx context.Context) {
	for g.blobs != nil && ctx.Err() == nil {
		pause := saveInterval
		if err := g.saveHistory(ctx); err != nil {
			g.cfg.Logger.Debug("cannot store the history of the clock yet", "error", err)
			pause = compareInterval
		}
		wait.Until(ctx, g.jumped, time.Now().Add(pause))
	}
}

func (g *Guard) saveHistory(ctx context.Context) error {
	if _, err := g.DeletionTime(ctx); err != nil { // It loads and updates the history.
		return err
	}
	g.publishAlarms()
	g.mu.Lock()
	content, err := json.Marshal(g.history)
	g.mu.Unlock()
	if err != nil {
		return err
	}
	return g.blobs.Put(ctx, historyKey, content)
}
