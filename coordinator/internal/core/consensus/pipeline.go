package consensus

import (
	"github.com/hashicorp/raft"
)

// hashicorp/raft 1.7.3 stops reading a pipeline's responses at the first failure. Its sender notices the failure only
// when a select happens to choose that case among the ready channels. If the sender instead sends two more requests, it
// blocks forever: the follower then gets heartbeats but no entries, and the node cannot shut down. Buffering the
// responses gives the sender more chances to notice.

// unreadResponses is the size of the response buffer. After a failure, the sender stops with a probability of at least a
// quarter per request.
const unreadResponses = 256

// bufferedTransport is a transport whose pipelines buffer their responses. It does not increase the number of requests in
// flight.
type bufferedTransport struct{ *raft.NetworkTransport }

// AppendEntriesPipeline implements raft.Transport.
func (t bufferedTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &bufferedPipeline{AppendPipeline: inner, responses: make(chan raft.AppendFuture, unreadResponses), closed: make(chan struct{})}
	go p.forward() // exits when Raft closes the pipeline
	return p, nil
}

type bufferedPipeline struct {
	raft.AppendPipeline
	responses chan raft.AppendFuture
	closed    chan struct{}
}

func (p *bufferedPipeline) forward() {
	for {
		select {
		case response := <-p.AppendPipeline.Consumer():
			select {
			case p.responses <- response:
			case <-p.closed:
			}
		case <-p.closed:
			return
		}
	}
}

// Consumer implements raft.AppendPipeline.
func (p *bufferedPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline. Raft calls it once.
func (p *bufferedPipeline) Close() error {
	close(p.closed)
	return p.AppendPipeline.Close()
}
