package consensus

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestPipelineDoesNotBlockWhenItsResponsesAreUnread(t *testing.T) {
	var transports [2]*raft.NetworkTransport
	for i := range transports {
		transport, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		defer transport.Close()
		transports[i] = transport
	}
	const requests = 10
	go func() {
		for range requests {
			rpc := <-transports[1].Consumer()
			rpc.Respond(new(raft.AppendEntriesResponse), nil)
		}
	}()
	pipeline, err := bufferedTransport{transports[0]}.AppendEntriesPipeline("follower", transports[1].LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer pipeline.Close()
	for range requests {
		if _, err := pipeline.AppendEntries(new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
	}
	for range requests {
		<-pipeline.Consumer()
	}
}
