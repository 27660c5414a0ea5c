// Package protocol decodes prediction requests and encodes responses: the Open Inference Protocol v2 over HTTP and
// gRPC, the V1 protocol of KServe and TensorFlow Serving, and plain JSON records. It decodes a Request into records, and
// encodes their predictions as an Answer.
//
// A request identifies columns by name, with one tensor per column or one for all numeric features. The column order,
// the numeric datatype and the encoding do not affect the decoded values, so a request means the same as the
// corresponding row of a data file (Y1, Y2).
//
// The package does no I/O, reads no clock and starts no goroutines. A Model is safe for concurrent use, but a Query is
// not. Start with Model.Decode.
package protocol

// headerLength is the header with the length of a body's JSON part. Binary tensors follow that part.
const headerLength = "Inference-Header-Content-Length"

// Decode decodes a prediction request into q. maxBytes limits the decompressed body. Any error is a *StatusError.
func (m *Model) Decode(r *Request, maxBytes int, q *Query) error {
	q.start(m)
	body, err := r.decompressedBody(maxBytes)
	if err != nil {
		return err
	}
	switch {
	case r.Protocol == GRPC:
		err = q.decodeGRPC(body)
	case r.Path == PathPredict:
		err = q.decodeRecords(body)
	case r.Path == PathPredictV1:
		err = q.decodeV1(body)
	case r.Path == PathClassifyV1, r.Path == PathRegressV1:
		q.options.format = asClasses
		if r.Path == PathRegressV1 {
			q.options.format = asNumbers
		}
		err = q.decodeExamples(body)
	default:
		err = q.decodeV2(body, r.Header.JSONBytes)
	}
	if err != nil {
		return err
	}
	if err := q.resolveOutputs(); err != nil {
		return err
	}
	return q.finish(maxBytes)
}

// Encode builds the response to r, which Decode has decoded into q. Any error is a *StatusError.
func (m *Model) Encode(r *Request, q *Query, result *Result) (*Answer, error) {
	outputs, err := q.outputs(result)
	if err != nil {
		return nil, err
	}
	for _, o := range outputs { // A sequence model may also return a state that has no row per record.
		if q.options.format == asRows && (len(o.shape) == 0 || o.shape[0] != int64(q.Records.Count)) {
			return nil, Errorf(codeBadRequest, `output %q has shape %s, which does not have one row per instance; send "inputs" instead of "instances"`,
				o.name, shapeText(o.shape))
		}
	}
	response := &Answer{Code: codeOK, Header: Header{ContentType: contentJSON, JSONBytes: -1}}
	switch q.options.format {
	case asRows, asColumns:
		response.Body = q.encodeV1(outputs)
		if q.options.explain {
			response.Body = append(q.appendParameters(response.Body[:len(response.Body)-1], r, result), '}')
		}
	case asResults:
		if response.Body, err = q.encodeRecords(r, result, outputs); err != nil {
			return nil, err
		}
	case asClasses, asNumbers:
		response.Body = q.encodeResults(result)
	case asTyped, asRaw:
		response.Header.ContentType = contentGRPC
		response.Body = q.encodeGRPC(r, result, outputs)
		return response, nil
	default:
		if response.Body, response.Header.JSONBytes = q.encodeV2(r, result, outputs); response.Header.JSONBytes >= 0 {
			response.Header.ContentType = contentBinary
		}
	}
	response.compress(r.Header.AcceptEncoding)
	return response, nil
}
