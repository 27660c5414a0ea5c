package protocol

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// maxKeyBytes bounds the decompressed size of a request that is searched for a key.
const maxKeyBytes = 16 << 20

// Key extracts a routing key from a request: the first record's value for the named input, or else the request
// parameter of that name. The key is a canonical string that does not depend on the encoding. Key parses only as much
// as it needs. It has no model, so it cannot find a column inside a multi-column tensor. found is false for a malformed
// request.
func Key(r *Request, input string) (key string, found bool) {
	body, err := r.decompressedBody(max(maxKeyBytes, len(r.Body)))
	if err != nil {
		return "", false
	}
	var v *value
	switch {
	case r.Protocol == GRPC:
		v = keyInMessage(body, input)
	case r.Path == PathPredict:
		v = keyInRecords(body, input)
	default:
		v = keyInJSON(body, r.Header.JSONBytes, input, "instances")
	}
	if v == nil {
		return "", false
	}
	text, err := v.appendText(nil, edition.Newest, false)
	if err != nil {
		return "", false
	}
	key = model.PlainValue(string(text))
	return key, key != ""
}

// keyScanner searches JSON for the value of one input.
type keyScanner struct {
	reader
	input     string
	raw       []byte // binary data after the JSON
	parameter *value
	found     *value
}

// errStopScan stops parsing early.
var errStopScan = errors.New("enough")

// keyInJSON searches a JSON request. rows names the member that lists its records.
func keyInJSON(body []byte, jsonBytes int, input, rows string) *value {
	s := &keyScanner{input: input}
	s.text = body
	if jsonBytes >= 0 && jsonBytes <= len(body) {
		s.text, s.raw = body[:jsonBytes], body[jsonBytes:]
	}
	err := s.object(func(name []byte) (err error) {
		next := s.peek()
		switch {
		case string(name) == "parameters" && next == '{':
			found, err := s.member()
			s.parameter = cmp.Or(s.parameter, found)
			return err
		case string(name) == "inputs" && next == '[':
			return s.list(s.tensor)
		case string(name) == "context" && next == '{':
			found, err := s.member()
			s.parameter = cmp.Or(found, s.parameter)
			return err
		case string(name) == "inputs" && next == '{':
			s.found, err = s.member()
			return err
		case string(name) == rows && next == '[':
			start, depth := s.pos, s.depth
			err = s.list(func() (err error) {
				if s.peek() == '{' {
					s.found, err = s.member()
				}
				return errors.Join(err, errStopScan)
			})
			rest := s.text[start:]
			if s.found != nil || (!bytes.Contains(rest, []byte(`"context"`)) && (rows != memberRecords || !bytes.Contains(rest, []byte(`"parameters"`)))) {
				return err
			}
			s.pos, s.depth = start, depth // The key may be in a context that follows.
		}
		return s.skip()
	})
	switch {
	case err != nil && !errors.Is(err, errStopScan):
		return nil
	case s.found == nil:
		return s.parameter
	}
	return s.found
}

// member returns the value of the object member named s.input, or its first element if it is a list.
func (s *keyScanner) member() (found *value, err error) {
	err = s.object(func(name []byte) error {
		if string(name) != s.input {
			return s.skip()
		}
		start := s.pos
		v, err := s.firstScalar()
		if err != nil {
			return err
		}
		found, s.pos = v, start
		return s.skip()
	})
	return found, err
}

// firstScalar returns the next scalar, descending into lists.
func (s *keyScanner) firstScalar() (*value, error) {
	for s.peek() == '[' {
		s.pos++
	}
	v, err := s.value()
	v.text = append([]byte(nil), v.text...) // The reader reuses its string buffer.
	return &v, err
}

// tensor scans one input of a V2 request.
func (s *keyScanner) tensor() error {
	if s.peek() != '{' {
		return s.skip()
	}
	var name, datatype string
	size, dataAt := int64(0), -1
	err := s.fields("an input", func(field string) (err error) {
		switch field {
		case "name":
			name, err = s.stringField(field)
		case "datatype":
			datatype, err = s.stringField(field)
		case "parameters":
			err = s.fields(field, func(field string) error {
				if field == "binary_data_size" {
					if n, ok := s.nonNegativeInt(); ok {
						size = n
						return nil
					}
				}
				return s.skip()
			})
		case "data":
			s.peek()
			dataAt = s.pos
			err = s.skip()
		default:
			err = s.skip()
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case name != s.input:
		s.raw = s.raw[min(int(size), len(s.raw)):]
		return nil
	case dataAt < 0:
		s.found = firstElement(datatype, s.raw)
		return errStopScan
	}
	s.pos = dataAt
	s.found, err = s.firstScalar()
	return errors.Join(err, errStopScan)
}

// firstElement returns the first value of a binary tensor, or nil if there is none.
func firstElement(datatype string, raw []byte) *value {
	d := datatypes[datatype]
	switch {
	case d == nil || len(raw) < max(d.size, 1):
		return nil
	case d.size > 0:
		v := d.read(raw)
		return &v
	case len(raw) < 4 || uint64(binary.LittleEndian.Uint32(raw)) > uint64(len(raw)-4):
		return nil
	}
	return &value{kind: kindString, text: raw[4:][:binary.LittleEndian.Uint32(raw)]}
}

// keyInMessage searches an encoded ModelInferRequest without decoding the other tensors.
func keyInMessage(body []byte, input string) *value {
	const parameters, inputs, rawContents = 4, 5, 7 // field numbers
	var tensor, parameter []byte
	var raw [][]byte
	index, count := 0, 0
	for len(body) > 0 {
		number, kind, n := protowire.ConsumeTag(body)
		if n < 0 {
			return nil
		}
		body = body[n:]
		n = protowire.ConsumeFieldValue(number, kind, body)
		if n < 0 {
			return nil
		}
		var content []byte
		if kind == protowire.BytesType {
			content, _ = protowire.ConsumeBytes(body) // The length was validated above.
		}
		body = body[n:]
		switch number {
		case parameters:
			if nameOf(content) == input {
				parameter = content
			}
		case inputs:
			if nameOf(content) == input {
				tensor, index = content, count
			}
			count++
		case rawContents:
			raw = append(raw, content)
		}
	}
	if tensor != nil {
		t := new(inferencev2.ModelInferRequest_InferInputTensor)
		if proto.Unmarshal(tensor, t) != nil {
			return nil
		}
		if index < len(raw) {
			return firstElement(t.GetDatatype(), raw[index])
		}
		if c := contentsOf(t.GetContents()); c.length > 0 {
			v := c.at(0)
			return &v
		}
	}
	return parameterValue(parameter)
}

// nameOf returns field 1 of a message if it is a string. That is the name of a tensor, or the key of a map entry.
func nameOf(message []byte) string {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return ""
		}
		message = message[n:]
		if number == 1 && kind == protowire.BytesType {
			name, _ := protowire.ConsumeBytes(message)
			return string(name)
		}
		n = protowire.ConsumeFieldValue(number, kind, message)
		if n < 0 {
			return ""
		}
		message = message[n:]
	}
	return ""
}

// parameterValue decodes an entry of the parameters map. It returns nil for a nil or malformed entry.
func parameterValue(entry []byte) *value {
	const parameters = 4
	message := protowire.AppendBytes(protowire.AppendTag(nil, parameters, protowire.BytesType), entry)
	r := new(inferencev2.ModelInferRequest)
	if entry == nil || proto.Unmarshal(message, r) != nil {
		return nil
	}
	for _, p := range r.GetParameters() {
		var v value
		switch choice := p.GetParameterChoice().(type) {
		case *inferencev2.InferParameter_BoolParam:
			v = value{kind: kindBool, boolean: choice.BoolParam}
		case *inferencev2.InferParameter_Int64Param:
			v = intValue(choice.Int64Param)
		case *inferencev2.InferParameter_StringParam:
			v = value{kind: kindString, text: []byte(choice.StringParam)}
		case *inferencev2.InferParameter_DoubleParam:
			v = value{kind: kindFloat, bits: 64, float: choice.DoubleParam}
		case *inferencev2.InferParameter_Uint64Param:
			v = value{kind: kindInt, intBits: choice.Uint64Param}
		}
		return &v
	}
	return nil
}
