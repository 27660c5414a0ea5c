// Package snapshot writes and reads the replicated state as a stream, so that its encoding is never fully in memory.
package snapshot

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Frozen is a point-in-time snapshot of the state. It can be written while further entries are applied (K4).
type Frozen struct {
	rest []byte // the encoded state without runs and deployments
	// These are immutable, because an entry copies a run or deployment before it modifies it.
	runs        []*weirv1.Run
	deployments []*weirv1.Deployment
}

// Freeze encodes a state except for its runs and deployments, which the result shares with the state. The caller must copy
// a run or a deployment before modifying it.
func Freeze(state *weirv1.ClusterState) (*Frozen, error) {
	f := &Frozen{runs: state.Runs, deployments: state.Deployments}
	state.Runs, state.Deployments = nil, nil
	defer func() { state.Runs, state.Deployments = slices.Clone(f.runs), slices.Clone(f.deployments) }()
	var err error
	f.rest, err = proto.MarshalOptions{Deterministic: true}.Marshal(state)
	return f, err
}

// WriteTo writes the snapshot as an encoded ClusterState. Protobuf fields may appear in any order, so it streams one
// run or deployment at a time. The encoding is thus never fully in memory, and has no size limit.
func (f *Frozen) WriteTo(w io.Writer) (written int64, err error) {
	buffered := bufio.NewWriterSize(w, 1<<20)
	write := func(content []byte) {
		n, writeErr := buffered.Write(content)
		written, err = written+int64(n), errors.Join(err, writeErr)
	}
	write(f.rest)
	var content []byte
	part := func(field protowire.Number, name string, m proto.Message) {
		if err != nil {
			return
		}
		content = protowire.AppendTag(content[:0], field, protowire.BytesType)
		content = protowire.AppendVarint(content, uint64(proto.Size(m)))
		if content, err = (proto.MarshalOptions{UseCachedSize: true, Deterministic: true}).MarshalAppend(content, m); err != nil {
			err = fmt.Errorf("%s: %w", name, err)
			return
		}
		write(content)
	}
	runsField, deploymentsField := fieldOf("runs"), fieldOf("deployments")
	for _, run := range f.runs {
		part(runsField, run.Id, run)
	}
	for _, deployment := range f.deployments {
		part(deploymentsField, deployment.Name, deployment)
	}
	return written, errors.Join(err, buffered.Flush())
}

// fieldOf returns the number of a ClusterState field.
func fieldOf(name protoreflect.Name) protowire.Number {
	return new(weirv1.ClusterState).ProtoReflect().Descriptor().Fields().ByName(name).Number()
}

// maxPart limits one field of a snapshot, such as a run. No log entry is that large.
const maxPart = 1 << 30

// Read decodes a ClusterState one field at a time.
func Read(encoded io.Reader) (*weirv1.ClusterState, error) {
	r := bufio.NewReaderSize(encoded, 1<<20)
	state := new(weirv1.ClusterState)
	var content []byte
	for {
		tag, err := readVarint(r)
		if errors.Is(err, io.EOF) {
			return state, nil
		} else if err != nil {
			return nil, err
		}
		content = protowire.AppendVarint(content[:0], tag)
		number, kind := protowire.DecodeTag(tag)
		length := map[protowire.Type]uint64{protowire.Fixed32Type: 4, protowire.Fixed64Type: 8}[kind]
		if kind == protowire.VarintType || kind == protowire.BytesType {
			value, err := readVarint(r)
			if err != nil {
				return nil, noEOF(err)
			}
			content = protowire.AppendVarint(content, value)
			if kind == protowire.BytesType {
				length = value
			}
		}
		if length > maxPart {
			return nil, fmt.Errorf("field %d has %d bytes", number, length)
		}
		head := len(content)
		content = slices.Grow(content, int(length))[:head+int(length)]
		if _, err := io.ReadFull(r, content[head:]); err != nil {
			return nil, noEOF(err)
		}
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(content, state); err != nil {
			return nil, err
		}
	}
}

// readVarint reads a varint. It returns io.EOF only if the input ends before the first byte.
func readVarint(r *bufio.Reader) (uint64, error) {
	var encoded []byte
	for {
		b, err := r.ReadByte()
		if err != nil {
			if len(encoded) > 0 {
				err = noEOF(err)
			}
			return 0, err
		}
		encoded = append(encoded, b)
		if b < 0x80 || len(encoded) == 10 {
			value, n := protowire.ConsumeVarint(encoded)
			return value, protowire.ParseError(min(n, 0))
		}
	}
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
