// Package tensorboard writes a step's metrics as TensorBoard event files. It is pure and deterministic: a file is the
// output of Begin, of AppendPoint for each point, and of End.
//
// A record consists of the payload length (8 bytes), its checksum (4), the payload, and the payload's checksum (4), all
// little-endian. Payloads are the protobuf messages Event and Summary from TensorBoard's compat/proto, and
// HParamsPluginData from its hparams plugin, which shows hyperparameters next to results.
package tensorboard

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// The protobuf field numbers that are used.
const (
	eventTime, eventStep, eventVersion, eventSummary        protowire.Number = 1, 2, 3, 5
	summaryValue                                            protowire.Number = 1
	valueTag, valueNumber, valueMetadata                    protowire.Number = 1, 2, 9
	metadataPlugin, pluginName, pluginContent               protowire.Number = 1, 1, 2
	hparamsStart, hparamsEnd                                protowire.Number = 3, 4
	startSettings, startGroup, startTime, endState, endTime protowire.Number = 1, 4, 5, 1, 2
	mapKey, mapValue, kindNumber, kindString, kindBool      protowire.Number = 1, 2, 2, 3, 4
)

// The statuses of a finished hparams session.
const (
	succeeded = 1
	failed    = 2
)

// Begin returns the start of a file. settings maps names to JSON values. group names the run, whose steps share one row
// in the hparams table.
func Begin(started time.Time, group string, settings map[string]string) []byte {
	version := protowire.AppendString(protowire.AppendTag(nil, eventVersion, protowire.BytesType), "brain.Event:2")
	start := []byte{}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		entry := protowire.AppendString(protowire.AppendTag(nil, mapKey, protowire.BytesType), name)
		start = appendMessage(start, startSettings, appendMessage(entry, mapValue, encodeValue(settings[name])))
	}
	start = protowire.AppendString(protowire.AppendTag(start, startGroup, protowire.BytesType), group)
	start = appendDouble(start, startTime, seconds(started))
	file := appendRecord(nil, started, 0, version)
	return appendRecord(file, started, 0, encodeHparams("_hparams_/session_start_info", hparamsStart, start))
}

// AppendPoint appends the metrics of one training step.
func AppendPoint(file []byte, wallTime time.Time, step uint64, values map[string]float64) []byte {
	return appendRecord(file, wallTime, step, encodeScalars(values))
}

// End returns the end of a file, with the run's final metrics and status.
func End(endedAt time.Time, step uint64, metrics map[string]float64, hasSucceeded bool) []byte {
	var file []byte
	if len(metrics) > 0 {
		file = appendRecord(file, endedAt, step, encodeScalars(metrics))
	}
	state := uint64(failed)
	if hasSucceeded {
		state = succeeded
	}
	end := protowire.AppendVarint(protowire.AppendTag(nil, endState, protowire.VarintType), state)
	return appendRecord(file, endedAt, step, encodeHparams("_hparams_/session_end_info", hparamsEnd, appendDouble(end, endTime, seconds(endedAt))))
}

// encodeScalars encodes the summary field of an event with one scalar per name.
func encodeScalars(values map[string]float64) []byte {
	var summary []byte
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value := protowire.AppendString(protowire.AppendTag(nil, valueTag, protowire.BytesType), name)
		value = protowire.AppendFixed32(protowire.AppendTag(value, valueNumber, protowire.Fixed32Type), math.Float32bits(float32(values[name])))
		summary = appendMessage(summary, summaryValue, value)
	}
	return appendMessage(nil, eventSummary, summary)
}

// encodeHparams encodes the summary field of an event with data for the hparams plugin.
func encodeHparams(tag string, kind protowire.Number, content []byte) []byte {
	plugin := protowire.AppendString(protowire.AppendTag(nil, pluginName, protowire.BytesType), "hparams")
	plugin = appendMessage(plugin, pluginContent, appendMessage(nil, kind, content))
	value := protowire.AppendString(protowire.AppendTag(nil, valueTag, protowire.BytesType), tag)
	value = appendMessage(value, valueMetadata, appendMessage(nil, metadataPlugin, plugin))
	return appendMessage(nil, eventSummary, appendMessage(nil, summaryValue, value))
}

// encodeValue encodes a JSON setting as a google.protobuf.Value. Lists and objects become strings.
func encodeValue(setting string) []byte {
	var value any
	if json.Unmarshal([]byte(setting), &value) != nil {
		value = setting
	}
	switch value := value.(type) {
	case float64:
		return appendDouble(nil, kindNumber, value)
	case bool:
		return protowire.AppendVarint(protowire.AppendTag(nil, kindBool, protowire.VarintType), protowire.EncodeBool(value))
	case string:
		setting = value
	}
	return protowire.AppendString(protowire.AppendTag(nil, kindString, protowire.BytesType), setting)
}

func appendMessage(b []byte, field protowire.Number, message []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), message)
}

func appendDouble(b []byte, field protowire.Number, value float64) []byte {
	return protowire.AppendFixed64(protowire.AppendTag(b, field, protowire.Fixed64Type), math.Float64bits(value))
}

func seconds(t time.Time) float64 { return float64(t.UnixNano()) / 1e9 }

// appendRecord appends a record with an event that ends with the given encoded field.
func appendRecord(file []byte, at time.Time, step uint64, field []byte) []byte {
	event := appendDouble(nil, eventTime, seconds(at))
	event = protowire.AppendVarint(protowire.AppendTag(event, eventStep, protowire.VarintType), step)
	event = append(event, field...)
	from := len(file)
	file = binary.LittleEndian.AppendUint64(file, uint64(len(event)))
	file = binary.LittleEndian.AppendUint32(file, checksum(file[from:]))
	file = append(file, event...)
	return binary.LittleEndian.AppendUint32(file, checksum(event))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the masked CRC-32C of the record format. Masking keeps the CRC effective on data that contains CRCs.
func checksum(data []byte) uint32 {
	sum := crc32.Checksum(data, castagnoli)
	return (sum>>15 | sum<<17) + 0xa282ead8
}
