package clock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
)

// poller reads the clocks of the other voters. Unlike consensus.Node.Poll it can return early, because a new leader must not
// wait for the one that has just failed.
type poller struct {
	self  string
	clock *Clock
	node  *consensus.Node
	// client is kept between polls, because certificates may not allow a new connection after a large jump.
	client *control.Client
}

// poll returns when isEnough holds, all voters have responded, or consensus.RPCTimeout has passed.
func (p *poller) poll(ctx context.Context, members []*weirv1.Coordinator, isEnough func(comparison) bool) comparison {
	voters := slices.DeleteFunc(slices.Clone(members), func(m *weirv1.Coordinator) bool { return m.Id == p.self || !m.Voter })
	if len(voters) == 0 {
		return nil
	}
	if p.client == nil {
		var err error
		if p.client, err = p.node.NewClient(voters[0].Address); err != nil {
			panic(fmt.Sprintf("clock: create client: %v", err))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, consensus.RPCTimeout)
	defer cancel()
	var mu sync.Mutex // guards peers and isRefused
	peers := make(comparison, len(voters))
	isRefused := false
	var calls sync.WaitGroup
	for i, voter := range voters {
		calls.Go(func() {
			response, err := p.client.MemberStatus(ctx, voter.Address)
			mu.Lock()
			defer mu.Unlock()
			peers[i] = p.peerOf(voter.Id, response, err)
			isRefused = isRefused || control.IsAuthError(err)
			if isEnough(peers) {
				cancel()
			}
		})
	}
	calls.Wait()
	if isRefused { // The cluster secret has been rotated.
		p.close()
	}
	return peers
}

func (p *poller) peerOf(id string, response *weirv1.MemberStatus, err error) peer {
	switch {
	case err != nil && strings.Contains(err.Error(), pki.ErrNotValidNow.Error()): // gRPC keeps only the text of a dial error.
		return peer{id: id, outcome: invalidCertificate}
	case err != nil || response.Id != id:
		return peer{id: id, outcome: unreachable}
	}
	return peer{
		id: id, outcome: measured, offset: response.Clock.AsTime().Sub(p.clock.Now()),
		isUnfit: response.DiskProblem != "" || response.DivergedAt != 0,
	}
}

func (p *poller) close() {
	if p.client != nil {
		p.client.Close()
		p.client = nil
	}
}
