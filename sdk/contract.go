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

// This is the program's side of docs/guides/plugins.md.

type request struct {
	Verb string `json:"verb"`

	// Of describe:
	Arguments json.RawMessage `json:"arguments"`
	Features  int             `json:"features"`
	Outputs   int             `json:"outputs"`
	Seed      uint64          `json:"seed"` // also of gradient

	// Of gradient and outputs:
	Parameters     plugin.Place    `json:"parameters"`
	Result         plugin.Place    `json:"result"`
	Inputs         []plugin.Tensor `json:"inputs"`
	Target         plugin.Tensor   `json:"target"`
	InputGradients []*plugin.Place `json:"input_gradients"`

	// Of share:
	Path string `json:"path"`
}

// description is the answer to describe.
type description struct {
	Tensors    []tensorPlace     `json:"tensors"`
	Embeddings []model.Embedding `json:"embeddings,omitempty"`
	Numerics   string            `json:"numerics"`
	Repeatable bool              `json:"repeatable"`
}

// answer does what a worker asks until it asks no more. build makes the model with the arguments of the training.
func answer(build func(arguments json.RawMessage) (function, error)) error {
	requests, answers, file := os.NewFile(3, "requests"), os.NewFile(4, "answers"), os.NewFile(5, "memory")
	if _, err := answers.Stat(); err != nil {
		return errors.New("a model can only be run by a training worker; reference it in a workflow (run this program without arguments for an example)")
	}
	c := &conversation{build: build, own: memory{file: file}}
	lines := bufio.NewReader(requests)
	for {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		reply, err := c.answer(line)
		if err != nil {
			said := plugin.Reply{Error: err.Error()}
			var p *panicked
			if errors.As(err, &p) && p.lines != "" {
				said.Traceback = p.lines + "\n" + p.Error()
			}
			reply = said
		}
		if err := json.NewEncoder(answers).Encode(reply); err != nil {
			return err
		}
	}
}

// conversation is what a worker has said so far.
type conversation struct {
	build       func(arguments json.RawMessage) (function, error)
	trainee     *trainee
	own, shared memory
}

func (c *conversation) answer(line []byte) (any, error) {
	var r request
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, err
	}
	if c.trainee == nil && r.Verb != "describe" && r.Verb != "share" {
		return nil, fmt.Errorf("protocol error: received a %s request before the initial \"describe\" request", r.Verb)
	}
	switch r.Verb {
	case "describe":
		return c.describe(&r)
	case "share":
		return struct{}{}, c.share(r.Path)
	case "gradient":
		return c.gradient(&r)
	case "outputs":
		return struct{}{}, c.outputs(&r)
	case "network":
		content, err := c.trainee.write()
		if err != nil {
			return nil, err
		}
		place, err := c.own.room(0, len(content))
		copy(place, content)
		return struct {
			Bytes int `json:"bytes"`
		}{len(content)}, err
	}
	return nil, fmt.Errorf("unknown request type %s", r.Verb)
}

func (c *conversation) describe(r *request) (any, error) {
	f, err := c.build(r.Arguments)
	if err != nil {
		return nil, err
	}
	t, err := newTrainee(f, r.Features, r.Outputs)
	if err != nil {
		return nil, err
	}
	c.trainee = t
	start, err := c.own.room(0, 4*t.layout.size)
	if err != nil {
		return nil, err
	}
	t.layout.begin(raw.Floats(start), r.Seed)
	return description{Tensors: t.layout.tensors, Embeddings: t.embeddings, Numerics: numericsClass(), Repeatable: true}, nil
}

// share takes memory of the worker in the place of what was shared before.
func (c *conversation) share(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = c.shared.close()
	c.shared = memory{file: file}
	return err
}

// at returns the bytes of a place.
func (c *conversation) at(p plugin.Place) ([]byte, error) {
	if p.Shared {
		return c.shared.room(int(p.Offset), int(p.Bytes))
	}
	return c.own.room(int(p.Offset), int(p.Bytes))
}

func (c *conversation) floats(p plugin.Place) ([]float32, error) {
	content, err := c.at(p)
	return raw.Floats(content), err
}

// read makes a batch of what a request names. All numbers stay where they are.
func (c *conversation) read(r *request) (b *batch, err error) {
	lists, gradients := make([][]float32, len(r.Inputs)), make([][]float32, len(r.Inputs))
	for i, t := range r.Inputs {
		if lists[i], err = c.floats(t.Place); err != nil {
			return nil, err
		}
		if i > 0 && i <= len(r.InputGradients) && r.InputGradients[i-1] != nil { // The features have none.
			if gradients[i], err = c.floats(*r.InputGradients[i-1]); err != nil {
				return nil, err
			}
		}
	}
	b = &batch{records: int(r.Inputs[0].Shape[0]), features: lists[0], seed: r.Seed}
	next := 1
	for _, e := range c.trainee.embeddings {
		rows := embeddedRows{values: lists[next], gradient: gradients[next]}
		if next++; e.Length > 0 {
			rows.mask = lists[next]
			next++
		}
		b.embedded = append(b.embedded, rows)
	}
	return b, nil
}

func (c *conversation) gradient(r *request) (any, error) {
	b, err := c.read(r)
	if err != nil {
		return nil, err
	}
	target, err := c.at(r.Target.Place)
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
	flat, err := c.floats(r.Parameters)
	if err != nil {
		return nil, err
	}
	gradient, err := c.floats(r.Result)
	if err != nil {
		return nil, err
	}
	sum, err := c.trainee.gradient(flat, gradient, b)
	return struct {
		Loss plugin.Number `json:"loss"`
	}{plugin.Number(sum)}, err
}

func (c *conversation) outputs(r *request) error {
	b, err := c.read(r)
	if err != nil {
		return err
	}
	out, err := c.floats(r.Result)
	if err != nil {
		return err
	}
	flat, err := c.floats(r.Parameters)
	if err != nil {
		return err
	}
	return c.trainee.answer(flat, b, out)
}
