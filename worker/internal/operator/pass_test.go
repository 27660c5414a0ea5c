package operator

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// generatedPass has segments of random lengths, and perhaps batches that fail.
type generatedPass struct {
	lengths     []int
	partBatches int
	start       batchPosition
	failures    []batchPosition
	computed    atomic.Int64
}

func generatePass(r *rand.Rand) *generatedPass {
	g := &generatedPass{lengths: make([]int, 1+r.IntN(6)), partBatches: 1 + r.IntN(4)}
	for segment := range g.lengths {
		g.lengths[segment] = r.IntN(20)
		if r.IntN(8) == 0 {
			g.failures = append(g.failures, batchPosition{segment, r.IntN(20)}, batchPosition{segment, r.IntN(20)})
		}
	}
	if segment := r.IntN(len(g.lengths)); g.failures == nil && g.lengths[segment] > 0 && r.IntN(3) == 0 {
		g.start = batchPosition{segment, r.IntN(g.lengths[segment])}
	}
	return g
}

// run returns the consumed positions. It calls beforeBatch for each batch that it computes.
func (g *generatedPass) run(ctx context.Context, w *workers, beforeBatch func()) (consumed []batchPosition, err error) {
	p := pass[batchPosition]{segments: len(g.lengths), partBatches: g.partBatches, start: g.start}
	p.compute = func(ctx context.Context, segment int, isWanted func(int) bool, emit func(batchPosition) error) (int, error) {
		for batch := range g.lengths[segment] {
			at := batchPosition{segment, batch}
			if !isWanted(batch) {
				continue
			}
			wait.Sleep(ctx, maxPartPause) // Earlier parts are stored meanwhile.
			beforeBatch()
			if ctx.Err() != nil {
				return 0, Permanent(context.Cause(ctx)) // as DataError classifies an unknown cause
			}
			g.computed.Add(1)
			if slices.Contains(g.failures, at) {
				return 0, Permanent(fmt.Errorf("invalid batch %v", at))
			}
			if err := emit(at); err != nil {
				return 0, err
			}
		}
		return g.lengths[segment], nil
	}
	p.consume = func(at, result batchPosition) error {
		if at != result {
			return fmt.Errorf("got the result of %v at %v", result, at)
		}
		consumed = append(consumed, at)
		return nil
	}
	err = p.run(ctx, w)
	return consumed, err
}

// SC1 to SC3: any number of workers consume what one does, or fail as it does, and a killed worker repeats at most one part.
func TestSharedPassEqualsOneWorker(t *testing.T) {
	errKilled := errors.New("killed")
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			g := generatePass(r)
			want, wantErr := g.run(t.Context(), nil, func() {})
			store, err := blob.Open(t.Context(), "mem://")
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			g.computed.Store(0)
			count, passes := 2+r.IntN(7), 1+r.IntN(2)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var running sync.WaitGroup
			for index := range count {
				lifetime := r.IntN(15)
				running.Go(func() {
					got, err := []batchPosition(nil), errKilled
					for errors.Is(err, errKilled) {
						ctx, kill := context.WithCancelCause(ctx)
						w := &workers{store: store, dir: "parts", index: index, count: count, passes: passes}
						got, err = g.run(ctx, w, func() {
							lifetime--
							if lifetime == 0 {
								kill(errKilled)
							}
						})
						kill(nil)
					}
					if index == 0 {
						defer stop()
					} else if ctx.Err() != nil {
						return
					}
					if !slices.Equal(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) || IsPermanent(err) != IsPermanent(wantErr) {
						t.Errorf("seed %d, worker %d of %d: got %v (%v), want %v (%v)", seed, index, count, got, err, want, wantErr)
					}
				})
			}
			running.Wait()
			limit := count * (g.partBatches - 1)
			for _, length := range g.lengths {
				limit += length
			}
			if got := int(g.computed.Load()); got > limit {
				t.Errorf("seed %d: computed %d batches, want at most %d", seed, got, limit)
			}
		})
	}
}
