package paramserver

import (
	"crypto/sha256"
	"fmt"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/training/worker"
)

// A client first connects to each server directly. If the server turns out to be on another machine, and the node has a
// relay, the client connects through the relay from its next exchange on (C9). After any failure it returns to a direct
// connection.

// maxRelayBackoff is the maximum number of exchanges for which a relay is avoided, for example because its host runs a
// release without relays.
const maxRelayBackoff = 256

// routing is a peer's choice between the relay and a direct connection.
type routing struct {
	via       string // task that hosts the relay, or "" for a direct connection
	exchanges int    // number of exchanges since via was chosen
	avoid     int    // exchanges for which a direct connection is kept
}

// leaveRelay makes the next connection a direct one. The relay is avoided for longer if it keeps failing.
func (r *routing) leaveRelay() {
	if r.exchanges > r.avoid {
		r.avoid = 0
	}
	*r = routing{avoid: min(max(2*r.avoid, 1), maxRelayBackoff)}
}

// enterRelay moves the connections to remote servers to the node's relay. No request may be pending.
func (c *Client) enterRelay() {
	for _, p := range c.peers {
		p.exchanges++
		if c.relayHost == "" || p.via != "" || p.conn == nil || p.memory != nil || p.exchanges < p.avoid {
			continue
		}
		if c.relayHost == c.cfg.TaskID && c.relay.Load() == nil {
			c.relay.Store(c.startRelay())
		}
		p.disconnect()
		p.via, p.exchanges = c.relayHost, 0
	}
}

// leaveFormerRelay closes the connections to the previous relay after an assignment has changed the relay's host. The
// previous host may be frozen.
func (c *Client) leaveFormerRelay() error {
	for _, p := range c.peers {
		if p.via == "" || p.via == c.relayHost {
			continue
		}
		p.leaveRelay()
		p.disconnect()
		p.err = nil
		if err := c.dispatch(&worker.Event{Kind: worker.Broken, From: p.server.GetTaskId()}); err != nil {
			return err
		}
	}
	return nil
}

// relayAddress returns the name of a host's socket. Task IDs alone may repeat among the clusters on a machine.
func (c *Client) relayAddress(host string) string {
	digest := sha256.Sum256(append([]byte("relay "+host), c.secret...))
	return fmt.Sprintf("relay/%x", digest[:16])
}

// destination returns what a peer connects to.
func (p *peer) destination() transport.Server {
	if p.via != "" {
		return transport.Server{Address: p.client.relayAddress(p.via), Dial: transport.DialUnix}
	}
	return transport.Server{Address: p.server.GetAddress(), Certificate: p.server.GetCertificate(), Dial: p.cfg.Dial, Fallbacks: p.cfg.Fallbacks}
}

// lengthOf returns the number of values in a partition, or -1 if there is no such partition.
func (c *Client) lengthOf(partition uint32) int {
	if int(partition) >= len(c.parts) {
		return -1
	}
	return c.parts[partition].end - c.parts[partition].first
}
