package program

import "encoding/json"

// EncodeJoin returns the request that Join sends, for a process on another machine. The receiver locates the base.
func (p *Program) EncodeJoin(findings json.RawMessage) ([]byte, error) {
	r := p.newDescribeRequest()
	r.Findings, r.Base = findings, nil
	return json.Marshal(r)
}

// EncodeGradient returns the request that Gradient sends for a batch with records, and the memory that it refers to. The
// receiver places the parameters and the result. memory is valid until the next request.
func (p *Program) EncodeGradient(b Batch) (request, memory []byte, err error) {
	shared := p.shared
	p.shared = sharing{} // The receiver has only the returned memory.
	r, _ := p.newGradientRequest("gradient", nil, b, nil)
	p.shared = shared
	request, err = json.Marshal(r)
	return request, p.memory.Bytes()[:p.usedBytes], err
}
