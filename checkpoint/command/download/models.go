package download

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/internal/humanize"
)

// dtypes maps the element types of PyTorch to those of safetensors.
var dtypes = map[string]struct {
	name  string
	bytes int64
}{
	"torch.bool": {"BOOL", 1}, "torch.uint8": {"U8", 1}, "torch.int8": {"I8", 1},
	"torch.float8_e4m3fn": {"F8_E4M3", 1}, "torch.float8_e5m2": {"F8_E5M2", 1},
	"torch.uint16": {"U16", 2}, "torch.int16": {"I16", 2}, "torch.float16": {"F16", 2}, "torch.bfloat16": {"BF16", 2},
	"torch.uint32": {"U32", 4}, "torch.int32": {"I32", 4}, "torch.float32": {"F32", 4},
	"torch.uint64": {"U64", 8}, "torch.int64": {"I64", 8}, "torch.float64": {"F64", 8}, "torch.complex64": {"C64", 8},
}

// weight is a tensor of rank 0, with its pieces on all ranks.
type weight struct {
	tensor
	name   string
	pieces map[int]piece
	spans  []span // set by assemble
}

// piece has the key of its content, or else its place.
type piece struct {
	key    string
	inline span
}

// addModels adds a safetensors file for each model of rank 0, and returns warnings about what the files lack.
func (s *source) addModels(members map[string]member) (warnings []string, err error) {
	models, packed, err := s.findWeights()
	if err != nil {
		return nil, err
	}
	for _, model := range slices.Sorted(maps.Keys(models)) {
		var complete []*weight
		omitted := make(map[string][]string) // names by reason
		for _, w := range models[model] {
			if reason := s.assemble(w, packed); reason != "" {
				omitted[reason] = append(omitted[reason], w.name)
			} else {
				complete = append(complete, w)
			}
		}
		for _, reason := range slices.Sorted(maps.Keys(omitted)) {
			names := omitted[reason]
			subject := names[0]
			if len(names) > 1 {
				subject += " and " + humanize.Amount(len(names)-1, "other tensor")
			}
			warnings = append(warnings, fmt.Sprintf("the weights of %s lack %s (%s)", model, subject, reason))
		}
		if len(complete) == 0 {
			continue
		}
		name := model + ".safetensors"
		for members[name].spans != nil { // The script has saved such a file itself.
			name = "_" + name
		}
		members[name] = member{mode: 0o644, spans: safetensorsOf(complete)}
	}
	return warnings, nil
}

// findWeights returns the weights of each model, sorted by name, and the content of all packs by key.
func (s *source) findWeights() (models map[string][]*weight, packed map[string]span, err error) {
	models, packed = make(map[string][]*weight), make(map[string]span)
	for rank := uint32(0); rank == 0 || s.hasCatalog(rank); rank++ {
		c, err := s.catalog(rank)
		if err != nil {
			return nil, nil, err
		}
		for key, e := range c.Extents {
			packed[key] = c.packed(e)
		}
		for model, tensors := range c.Models {
			if rank == 0 {
				for _, name := range slices.Sorted(maps.Keys(tensors)) {
					models[model] = append(models[model], &weight{tensor: tensors[name], name: name, pieces: make(map[int]piece)})
				}
			}
			for _, w := range models[model] {
				t, exists := tensors[w.name]
				if _, isKnown := w.pieces[t.Piece]; exists && !isKnown && t.Omitted == "" {
					w.pieces[t.Piece] = piece{t.Key, c.inline(t.Inline)}
				}
			}
		}
	}
	return models, packed, nil
}

// assemble sets the spans of a weight, or returns the reason why it is omitted.
func (s *source) assemble(w *weight, packed map[string]span) (reason string) {
	const incomplete = "not stored completely"
	dtype, isSupported := dtypes[w.DType]
	if !isSupported {
		return cmp.Or(w.Omitted, "safetensors has no "+w.DType)
	}
	for _, number := range slices.Sorted(maps.Keys(w.pieces)) {
		part := w.pieces[number].inline
		if key := w.pieces[number].key; key != "" {
			part = packed[key]
		}
		if s.check(part) != nil {
			return incomplete
		}
		w.spans = append(w.spans, part)
	}
	size := dtype.bytes
	for _, length := range w.Shape {
		size *= length
	}
	if sizeOf(w.spans) != size {
		return incomplete
	}
	return ""
}

// safetensorsOf lays out a file in the format that model/safetensors describes. That package needs all tensors in memory.
func safetensorsOf(weights []*weight) []span {
	// With the widest elements first, every tensor is aligned.
	slices.SortStableFunc(weights, func(a, b *weight) int { return cmp.Compare(dtypes[b.DType].bytes, dtypes[a.DType].bytes) })
	header := map[string]any{"__metadata__": map[string]string{"format": "pt"}}
	var data []span
	var offset int64
	for _, w := range weights {
		end := offset + sizeOf(w.spans)
		header[w.name] = map[string]any{"dtype": dtypes[w.DType].name, "shape": w.Shape, "data_offsets": []int64{offset, end}}
		data, offset = append(data, w.spans...), end
	}
	encoded, _ := json.Marshal(header) // Strings and integers always encode.
	for len(encoded)%8 != 0 {
		encoded = append(encoded, ' ')
	}
	return append([]span{spanOf(binary.LittleEndian.AppendUint64(nil, uint64(len(encoded)))), spanOf(encoded)}, data...)
}
