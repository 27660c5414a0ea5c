package paramserver

import (
	"bytes"
	"errors"
	"net"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// open opens a connection.
func (p *peer) open() error {
	server := transport.Server{Address: p.server.GetAddress(), Certificate: p.server.GetCertificate(), Dial: p.cfg.Dial, Fallbacks: p.cfg.Fallbacks}
	opened, err := server.Open(p.ctx)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn, p.r, p.w = opened, opened.Reader, transport.NewWriter(opened)
	return nil
}

// connect opens the connection if there is none.
func (p *peer) connect() error {
	if p.conn != nil {
		return nil
	}
	if !p.try() {
		return errInterrupted
	}
	defer p.tried()
	if err := p.open(); err != nil {
		return err
	}
	p.cfg.Faults.At(fault.ServersConnected, fault.Whenever)
	secret := p.assignment.GetSecret()
	if p.client != nil {
		secret = p.client.secret // An assignment that came from a server has none.
	}
	hello := wire.Header{Type: training.FrameHello}
	proof := append(prove(secret, p.conn.Nonce, p.cfg.TaskID), p.cfg.TaskID...)
	if unix, ok := p.conn.Conn.(*net.UnixConn); ok && p.share(unix, hello, proof) == nil {
		return nil
	}
	p.w.Frame(&hello, proof)
	return nil // The hello leaves with the first requests.
}

// scratchBytes is the size of the memory for messages: a request and an answer of any size. Only what is used takes room.
const scratchBytes = 2 * wire.MaxPayloadBytes

// share says hello to a server on this machine, with memory for what both have to say later.
func (p *peer) share(conn *net.UnixConn, hello wire.Header, proof []byte) error {
	var b bytes.Buffer
	w := transport.NewWriter(&b)
	w.Frame(&hello, proof)
	if err := w.Flush(); err != nil {
		return err
	}
	memory, err := shm.New(scratchBytes)
	if err != nil {
		return err
	}
	shared, all := transport.Shared{Scratch: memory.Bytes()}, []*shm.Memory{memory}
	if v := p.vectors; v != nil {
		shared.Vectors, all = v.memory.Bytes(), append(all, v.memory)
	}
	if err := shm.Send(conn, b.Bytes(), all...); err != nil {
		return errors.Join(err, memory.Close())
	}
	p.memory = memory
	p.r.Share(shared)
	p.w.Share(shared)
	if c := p.client; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.worker.Next(&worker.Event{Kind: worker.Connected, From: p.server.GetTaskId()}, &p.out)
	}
	return nil
}

func (p *peer) disconnect() {
	p.todo = p.todo[:0]
	if p.conn == nil {
		return
	}
	_ = p.conn.Close() // Nothing is under way.
	if c := p.client; c != nil {
		for i := range c.parts {
			if c.parts[i].peer == p {
				c.parts[i].pulled = false
			}
		}
	}
	_ = p.memory.Close() // The server may still write there: it has a mapping of its own.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn, p.memory = nil, nil
}
