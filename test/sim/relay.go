package sim

import (
	"maps"
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/relay"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// simRoute drives a relay.Route as package paramserver does, but without sockets.
type simRoute struct {
	host     *simWorker
	core     *relay.Route
	server   *simServer
	lineage  uint32
	upstream *link
	links    []*link // from the node's workers
}

// relayHost returns the worker whose relay the client should use for a server, or nil.
func (c *client) relayHost(task string) *simWorker {
	if !c.relays || c.extraReplicas != nil || c.servers[task].node == c.node {
		return nil
	}
	return c.workers[relay.Host(c.gang, c.id)]
}

// connectToRelay returns nil if the client must connect to the server directly.
func (c *client) connectToRelay(task string) *link {
	host := c.relayHost(task)
	if host == nil || c.direct[task] {
		return nil
	}
	l := c.connect(c.process, host.process)
	l.relay = host
	return l
}

// enterRelay closes the direct connections for which there is a relay, between two steps.
func (c *client) enterRelay() {
	for _, task := range slices.Sorted(maps.Keys(c.links)) {
		if l := c.links[task]; l.relay == nil && c.relayHost(task) != nil {
			delete(c.links, task)
			l.close()
		}
	}
	clear(c.direct)
}

// reassignRelay applies the worker's assignment to the routes that it hosts, and to those that it uses.
func (s *simWorker) reassignRelay() {
	for _, task := range slices.Sorted(maps.Keys(s.routes)) {
		r := s.routes[task]
		leads := slices.ContainsFunc(s.gang.Partitions, func(c training.Copies) bool { return c.Primary() == task })
		if !leads || r.lineage != s.gang.GetLineage() {
			r.close()
			continue
		}
		r.core.Assign(s.gang)
		r.send()
	}
	c := s.clients[0]
	for _, task := range slices.Sorted(maps.Keys(c.links)) {
		if l := c.links[task]; l.relay != nil && l.relay != c.relayHost(task) {
			l.close()
		}
	}
}

// requestOfRelay sends a frame to the relay.
func (c *client) requestOfRelay(l *link, r *worker.Request, h wire.Header) {
	f := relay.Frame{From: training.Peer(l.id), Task: c.id}
	first, end := c.model.span(int(h.Partition))
	if h.Type == training.FramePush {
		f.Gradient = c.memory.pushes[r.Contribution].values[first:end]
	} else if h.Type == training.FramePull {
		h.ResponseOffset = h.Request
		l.sharedMemory[h.ResponseOffset] = c.memory
	}
	f.Header = h
	l.queue(c.process, func() { l.send(c.process, func() { l.relay.relayFrame(l, &f) }) }, nil)
}

// relayFrame handles a frame from a worker of the node.
func (s *simWorker) relayFrame(l *link, f *relay.Frame) {
	if l.broken || s.gang == nil {
		l.close()
		return
	}
	if l.route == nil {
		l.route = s.routeTo(l.server)
		l.route.links = append(l.route.links, l)
	}
	s.traceFrame(f.Task, s.id, &f.Header)
	s.reach(beforeRelay, s.process)
	responses, err := l.route.core.Handle(f, nil)
	if err != nil {
		l.close()
	}
	l.route.deliver(responses, nil)
}

func (s *simWorker) routeTo(task string) *simRoute {
	if s.routes[task] == nil {
		formats := slices.Repeat([]codec.Format{s.model.format()}, s.model.partitions)
		r := &simRoute{host: s, core: relay.NewRoute(s.gang, formats), server: s.servers[task], lineage: s.gang.GetLineage()}
		r.upstream = s.connect(s.process, r.server.process)
		r.upstream.route = r
		s.routes[task] = r
	}
	return s.routes[task]
}

// deliver sends responses to the node's workers, and then whatever the route has for the server.
func (r *simRoute) deliver(responses []relay.Response, payload []byte) {
	s := r.host
	for _, resp := range responses {
		for _, l := range r.links {
			if l.id != uint64(resp.To) {
				continue
			}
			first, _ := s.model.span(int(resp.Header.Partition))
			if resp.Values != nil {
				values, to := slices.Clone(resp.Values), l.sharedMemory[resp.Room]
				s.do(func() { copy(to.values[first:], values) })
			}
			l.send(s.process, func() { l.client.handleResponse(l, &reply{header: resp.Header, bytes: payload}) })
		}
	}
	r.send()
}

func (r *simRoute) send() {
	s, l := r.host, r.upstream
	for _, request := range r.core.Take(nil, r) {
		h := request.Header
		if request.Contribution >= 0 {
			h.Digest = noise(h.Version, uint64(h.Lo), uint64(h.Hi)).next()
		}
		h.Flags |= s.shortcuts(&h)
		s.reach(beforeRelay, s.process)
		l.queue(s.process, func() {
			if h.Type != training.FramePush {
				l.send(s.process, func() { r.server.serve(l, s.id, h, nil) })
				return
			}
			s.sendPush(l, h, slices.Clone(r.core.Payload(&request).Gradient), func([]shard.RowGradients) {})
			r.core.Sent(&request)
		}, nil)
	}
}

// receive handles a frame from the server. Reading its payload takes time, during which workers may pull.
func (r *simRoute) receive(from *reply) {
	s := r.host
	r.upstream.queue(s.process, func() {
		if from.header.Type == training.FrameValues {
			poison(r.core.Buffer(from.header.Partition, len(from.values)))
		}
	}, nil)
	r.upstream.queue(s.process, func() {
		if from.header.Type == training.FrameValues {
			copy(r.core.Buffer(from.header.Partition, len(from.values)), from.values)
		}
		s.reach(beforeRelay, s.process)
		responses, err := r.core.Respond(&from.header, nil)
		if err != nil || from.isUnresolved {
			r.close()
			return
		}
		r.deliver(responses, from.bytes)
	}, nil)
}

// disconnected is called when a connection of the route has closed.
func (r *simRoute) disconnected(l *link) {
	if l == r.upstream {
		r.close()
		return
	}
	r.links = removeLink(r.links, l)
	r.core.Disconnect(training.Peer(l.id))
	r.send()
}

func (r *simRoute) close() {
	if r.host.routes[r.server.id] == r {
		delete(r.host.routes, r.server.id)
	}
	for _, l := range r.links {
		l.close()
	}
	r.upstream.close()
}

func (r *simRoute) IsComputing() bool              { return false }
func (r *simRoute) IsFinal(uint32) bool            { return true }
func (r *simRoute) SharesMemory() bool             { return false }
func (r *simRoute) MustOffer(*worker.Request) bool { return r.host.window > 0 }
