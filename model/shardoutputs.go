package model

// Outputs is Network.Outputs for one shard of a built-in model, and is called like Gradient. Only the last shard writes
// to out.
func (d *Division) Outputs(ws *Workspace, shard int, x Exchange, params []float32, in Arrays, out []float32) error {
	m := d.shards[shard]
	ws.link = shardLink{exchange: x}
	values := in.Features
	if m.stage != nil && shard > 0 {
		values = resize(&ws.inputs, in.Rows*m.inputs)
		ws.link.receive(shard-1, 0, values)
	}
	values = m.forwardLayers(ws, params, values, Batch{Rows: in.Rows}, false)
	switch {
	case shard == len(d.shards)-1:
		copy(out, values)
	case m.stage != nil:
		ws.link.send(0, values)
	}
	return ws.link.err
}
