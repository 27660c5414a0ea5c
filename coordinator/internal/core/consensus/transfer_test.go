package consensus

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/internal/wait"
)

// slowTransferTransport makes each leadership transfer fail after a delay.
type slowTransferTransport struct {
	raft.Transport
	delay time.Duration
}

func (t slowTransferTransport) TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse) error {
	<-time.After(t.delay)
	return errors.New("no response")
}

func (slowTransferTransport) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, _ *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	response.Success = true
	return nil
}

func (slowTransferTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func TestOnlyAStuckTransferStopsTheLeader(t *testing.T) {
	for delay, want := range map[time.Duration]error{4 * time.Second: nil, time.Hour: ErrTransferStuck} {
		synctest.Test(t, func(t *testing.T) {
			cfg := raft.DefaultConfig()
			cfg.LocalID = "a"
			cfg.LogOutput = io.Discard
			store := raft.NewInmemStore()
			_, transport := raft.NewInmemTransport("a")
			r, err := raft.NewRaft(cfg, new(raft.MockFSM), store, store, raft.NewInmemSnapshotStore(), slowTransferTransport{transport, delay})
			if err != nil {
				t.Fatal(err)
			}
			r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b", Suffrage: raft.Nonvoter}}})
			<-r.LeaderCh()
			n := &Node{raft: r, blockedByTransfer: make(chan struct{}, 1)}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			n.Go(func() {
				for wait.Sleep(ctx, 7*time.Millisecond) {
					_ = n.HandOver(ctx, []string{"b"}) // Each transfer fails, and the next follows at once.
				}
			})
			if err := n.watchTransfers(ctx); !errors.Is(err, want) {
				t.Errorf("with transfers that take %v: got %v, want %v", delay, err, want)
			}
			cancel()
			n.awaitFutures()
			r.Shutdown()
			<-time.After(delay) // lets the last transfer end
		})
	}
}
