package consensus

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/state"
)

// seedDelay is how long after its last contact with a leader a node starts to try Config.RaftSeeds. Trying them during a
// regular failover would delay it, because each closed connection postpones the early election of the peer.
const seedDelay = 5 * time.Second

// idResolver makes Raft address peers by id. dialPeer finds their network addresses.
type idResolver struct{}

// ServerAddr implements raft.ServerAddressProvider.
func (idResolver) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// dialPeer connects to a peer's Raft port. It tries the address at which it last found the peer, then the recorded ones,
// and then the seeds. Every attempt but the last gets half of the remaining time.
func (n *Node) dialPeer(ctx context.Context, id string) (net.Conn, error) {
	var addresses []string
	if last, ok := n.lastAddresses.Load(id); ok {
		addresses = append(addresses, last.(string))
	}
	recorded := n.raftAddresses(id)
	addresses = appendNew(addresses, recorded...)
	if n.opened.Load() && n.Leader() == "" && time.Since(n.raft.LastContact()) > seedDelay {
		addresses = appendNew(addresses, n.cfg.RaftSeeds...)
	}
	err := fmt.Errorf("unknown coordinator %s", id)
	for i, address := range addresses {
		attempt, cancel := ctx, context.CancelFunc(func() {})
		if deadline, ok := ctx.Deadline(); ok && i+1 < len(addresses) {
			attempt, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		}
		var conn net.Conn
		conn, err = n.dialRaft(attempt, address)
		cancel()
		if err != nil {
			continue
		}
		if n.isPeer(conn, id, slices.Contains(recorded, address)) {
			n.lastAddresses.Store(id, address)
			return conn, nil
		}
		err = errors.Join(fmt.Errorf("the coordinator at %s is not %s", address, id), conn.Close())
	}
	return nil, err
}

// isPeer reports whether Raft may use a connection for the peer with this id. Raft itself does not check which server
// responds, so it would count one coordinator twice toward a majority (K10).
//
// At a recorded address, any coordinator that has no other place in Raft's configuration is accepted. It may have
// joined at the peer's address under an earlier release, and the quorum may depend on it.
func (n *Node) isPeer(conn net.Conn, id string, isRecorded bool) bool {
	name := conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Subject.CommonName // The handshake has verified the certificate.
	if name == id {
		return true
	}
	return isRecorded && n.opened.Load() && !n.HasServer(name)
}

// raftAddresses returns the recorded Raft addresses of a peer, in order: from the state; from Raft's configuration, for
// a restart when the state is still empty; and from Config, in case all coordinators moved at the same time.
func (n *Node) raftAddresses(id string) (addresses []string) {
	n.store.View(func(m *state.Machine) { addresses = appendNew(addresses, m.Coordinator(id).GetRaftAddress()) })
	if n.opened.Load() {
		if server, ok := findServer(n.servers(), id); ok {
			addresses = appendNew(addresses, string(server.Address))
		}
	}
	for _, peer := range n.cfg.Peers {
		if peer.ID == id {
			addresses = appendNew(addresses, peer.RaftAddress)
		}
	}
	return addresses
}

// appendNew appends the addresses that are neither empty nor in the list yet.
func appendNew(list []string, addresses ...string) []string {
	for _, address := range addresses {
		if address != "" && !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	return list
}

// movedAdvice is the remedy for a coordinator that mayHaveLostPeers.
const movedAdvice = "its address has changed; if the other coordinators have moved too, restart each with --join and all new addresses, separated by commas"

// mayHaveLostPeers reports whether the node has moved and knows no leader, while it relies on recorded addresses.
func (n *Node) mayHaveLostPeers() bool {
	servers := n.servers()
	self, ok := findServer(servers, n.cfg.Self.ID)
	hasMoved := ok && string(self.Address) != n.cfg.Self.RaftAddress
	return hasMoved && len(servers) > len(n.cfg.Peers) && n.Leader() == ""
}
