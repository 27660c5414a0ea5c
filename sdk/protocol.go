package sdk

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// This file implements the program's side of the plugin protocol in docs/reference/plugins.md.

type request struct {
	Verb string `json:"verb"`

	// For describe:
	Arguments json.RawMessage `json:"arguments"`
	Features  int             `json:"features"`
	Outputs   int             `json:"outputs"`
	Seed      uint64          `json:"seed"` // also for gradient

	// For gradient and outputs:
	Parameters     plugin.Region    `json:"parameters"`
	Result         plugin.Region    `json:"result"`
	Inputs         []plugin.Tensor  `json:"inputs"`
	Target         plugin.Tensor    `json:"target"`
	InputGradients []*plugin.Region `json:"input_gradients"`

	// For share:
	Path string `json:"path"`
}

// description is the response to a describe request.
type description struct {
	Tensors    []tensorSlot      `json:"tensors"`
	Embeddings []model.Embedding `json:"embeddings,omitempty"`
	Numerics   string            `json:"numerics"`
	Repeatable bool              `json:"repeatable"`
}

// serve handles a worker's requests until EOF. build constructs the model from the job's arguments.
func serve(build func(arguments json.RawMessage) (function, error)) error {
	requests := os.NewFile(3, "requests")
	responses := os.NewFile(4, "answers")
	file := os.NewFile(5, "memory")
	if _, err := responses.Stat(); err != nil {
		return errors.New("a model can only be run by a training worker; reference it in a workflow (run this program without arguments for an example)")
	}
	s := &session{build: build, private: memory{file: file}}
	lines := bufio.NewReader(requests)
	for {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		reply, err := s.handle(line)
		if err != nil {
			failure := plugin.Reply{Error: err.Error()}
			if p, ok := errors.AsType[*panicError](err); ok && p.lines != "" {
				failure.Traceback = p.lines + "\n" + p.Error()
			}
			reply = failure
		}
		if err := json.NewEncoder(responses).Encode(reply); err != nil {
			return err
		}
	}
}

// session is the state of the connection to a worker.
type session struct {
	build           func(arguments json.RawMessage) (function, error)
	model           *tracedModel
	private, shared memory
}

func (s *session) handle(line []byte) (any, error) {
	var r request
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, err
	}
	if s.model == nil && r.Verb != "describe" && r.Verb != "share" {
		return nil, fmt.Errorf("protocol error: received a %s request before the initial \"describe\" request", r.Verb)
	}
	switch r.Verb {
	case "describe":
		return s.describe(&r)
	case "share":
		return struct{}{}, s.share(r.Path)
	case "gradient":
		return s.gradient(&r)
	case "outputs":
		return struct{}{}, s.outputs(&r)
	case "network":
		content, err := s.model.exportONNX()
		if err != nil {
			return nil, err
		}
		buf, err := s.private.slice(0, len(content))
		copy(buf, content)
		return struct {
			Bytes int `json:"bytes"`
		}{len(content)}, err
	}
	return nil, fmt.Errorf("unknown request type %s", r.Verb)
}

func (s *session) describe(r *request) (any, error) {
	f, err := s.build(r.Arguments)
	if err != nil {
		return nil, err
	}
	t, err := traceModel(f, r.Features, r.Outputs)
	if err != nil {
		return nil, err
	}
	s.model = t
	start, err := s.private.slice(0, 4*t.layout.size)
	if err != nil {
		return nil, err
	}
	t.layout.initialize(raw.Floats(start), r.Seed)
	return description{Tensors: t.layout.tensors, Embeddings: t.embeddings, Numerics: numericsClass(), Repeatable: true}, nil
}

// share opens the worker's shared memory file, replacing the previous one.
func (s *session) share(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = s.shared.close()
	s.shared = memory{file: file}
	return err
}

// bytesAt returns the memory region that p refers to.
func (s *session) bytesAt(p plugin.Region) ([]byte, error) {
	if p.Shared {
		return s.shared.slice(int(p.Offset), int(p.Bytes))
	}
	return s.private.slice(int(p.Offset), int(p.Bytes))
}

func (s *session) floats(p plugin.Region) ([]float32, error) {
	content, err := s.bytesAt(p)
	return raw.Floats(content), err
}

// readBatch returns the batch that a request refers to, without copying the data.
func (s *session) readBatch(r *request) (b *batch, err error) {
	lists := make([][]float32, len(r.Inputs))
	gradients := make([][]float32, len(r.Inputs))
	for i, t := range r.Inputs {
		if lists[i], err = s.floats(t.Region); err != nil {
			return nil, err
		}
		if i > 0 && i <= len(r.InputGradients) && r.InputGradients[i-1] != nil { // Input 0, the features, has no gradient.
			if gradients[i], err = s.floats(*r.InputGradients[i-1]); err != nil {
				return nil, err
			}
		}
	}
	b = &batch{records: int(r.Inputs[0].Shape[0]), features: lists[0], seed: r.Seed}
	next := 1
	for _, e := range s.model.embeddings {
		rows := embeddedRows{values: lists[next], gradient: gradients[next]}
		next++
		if e.Length > 0 {
			rows.mask = lists[next]
			next++
		}
		b.embedded = append(b.embedded, rows)
	}
	return b, nil
}

func (s *session) gradient(r *request) (any, error) {
	b, err := s.readBatch(r)
	if err != nil {
		return nil, err
	}
	target, err := s.bytesAt(r.Target.Region)
	if err != nil {
		return nil, err
	}
	if r.Target.Datatype == "INT32" {
		b.labels = make([]int32, len(target)/4)
		for i := range b.labels {
			b.labels[i] = int32(binary.LittleEndian.Uint32(target[4*i:]))
		}
	} else {
		b.targets = raw.Floats(target)
	}
	flat, err := s.floats(r.Parameters)
	if err != nil {
		return nil, err
	}
	gradient, err := s.floats(r.Result)
	if err != nil {
		return nil, err
	}
	sum, err := s.model.gradient(flat, gradient, b)
	return struct {
		Loss plugin.Number `json:"loss"`
	}{plugin.Number(sum)}, err
}

func (s *session) outputs(r *request) error {
	b, err := s.readBatch(r)
	if err != nil {
		return err
	}
	out, err := s.floats(r.Result)
	if err != nil {
		return err
	}
	flat, err := s.floats(r.Parameters)
	if err != nil {
		return err
	}
	return s.model.predict(flat, b, out)
}
