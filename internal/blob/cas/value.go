package cas

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// A JSON value may contain two kinds of references to objects, which all components between producer and consumer pass
// through unchanged:
//
//	{"$object": "<sha256>", "bytes": n}                     a JSON value stored as an object
//	{"$file": "name.csv", "bytes": n, "object": "<sha256>"} a File
//
// Either kind may also be embedded in a string, with sorted keys and no spaces, as package workflow writes them.

const (
	// InlineBytes is the size of the largest value that stays inline.
	InlineBytes = 4 << 10
	// maxValueBytes limits the size of a value including everything that it references.
	maxValueBytes = 1 << 30
)

// File is an output value that refers to a file or directory produced by a step.
type File struct {
	// Name is the base name of the file.
	Name  string `json:"$file"`
	Bytes int64  `json:"bytes"`
	// Executable is set if the file has an execute permission bit.
	Executable bool `json:"executable,omitempty"`
	// Folder is set if the object is a tar archive of a directory; see Archive.
	Folder bool   `json:"folder,omitempty"`
	Digest string `json:"object"`
}

// Appendix is a File whose content is added to a dataset.
type Appendix struct {
	File
	// Partitions are the key=value directories in which the dataset's earlier files are dropped.
	Partitions []string `json:"partitions,omitempty"`
}

// packedRef is a reference to a JSON value stored as an object.
type packedRef struct {
	Digest string `json:"$object"`
	Bytes  int64  `json:"bytes"`
}

// Pack stores the large parts of a JSON value as objects, and returns an equivalent value of at most InlineBytes that
// references them. The members of a JSON object are stored separately, so that equal members are deduplicated across
// values.
func (s Store) Pack(ctx context.Context, value string) (string, error) {
	if len(value) <= InlineBytes {
		return value, nil
	}
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(value), &members) == nil { // fails unless value is a JSON object
		for name, member := range members {
			if len(member) <= InlineBytes {
				continue
			}
			ref, err := s.putValue(ctx, member)
			if err != nil {
				return "", err
			}
			members[name] = ref
		}
		value = encode(members)
	}
	if len(value) <= InlineBytes {
		return value, nil
	}
	ref, err := s.putValue(ctx, []byte(value))
	return string(ref), err
}

// putValue stores a JSON value and returns a reference to it.
func (s Store) putValue(ctx context.Context, value []byte) (json.RawMessage, error) {
	deps, err := References(string(value))
	if err != nil {
		return nil, err
	}
	ref, err := s.Put(ctx, value, deps...)
	return json.RawMessage(encode(packedRef(ref))), err
}

// Resolve reverses Pack, replacing references to stored values with their content. File references are unchanged.
func (s Store) Resolve(ctx context.Context, value string) (string, error) {
	return s.resolve(ctx, value, make(resolvedValues))
}

// resolvedValues has the stored values that were read, by digest, with their references replaced.
type resolvedValues map[string]resolvedValue

type resolvedValue struct {
	content any
	bytes   int64
}

// resolve implements Resolve. It reads only the values that cache lacks, and adds them.
func (s Store) resolve(ctx context.Context, value string, cache resolvedValues) (string, error) {
	if !strings.Contains(value, "$object") {
		return value, nil
	}
	// A value may reference one object many times. Each occurrence counts against the budget with its fully expanded
	// size, which stops exponential blowup.
	budget := int64(maxValueBytes)
	var resolve func(r reference) (any, error)
	resolve = func(r reference) (any, error) {
		if r.Value == "" {
			return r.File, nil
		}
		prevBudget := budget
		object, isCached := cache[r.Value]
		budget -= max(object.bytes, r.Bytes)
		if budget < 0 {
			return nil, fmt.Errorf("object: a value exceeds %d bytes, including the objects that it references", int64(maxValueBytes))
		}
		if isCached {
			return object.content, nil
		}
		content, err := s.Get(ctx, r.Value, r.Bytes)
		if err != nil {
			return nil, err
		}
		decoded, err := decode(string(content))
		if err != nil {
			return nil, fmt.Errorf("object %s is not valid JSON: %w", r.Value, err)
		}
		decoded, err = replace(decoded, resolve)
		if err == nil {
			cache[r.Value] = resolvedValue{decoded, prevBudget - budget}
		}
		return decoded, err
	}
	return replaceIn(value, resolve)
}

// Localize replaces every File in a JSON value with the result of localPath, typically a path on this machine. Packed
// values must already be resolved.
func Localize(value string, localPath func(f File) (string, error)) (string, error) {
	if !strings.Contains(value, "$file") {
		return value, nil
	}
	return replaceIn(value, func(r reference) (any, error) {
		if r.Value != "" {
			return packedRef{r.Value, r.Bytes}, nil
		}
		return localPath(r.File)
	})
}

// WithPaths replaces every File in a JSON value with its Path.
func WithPaths(value string) (string, error) {
	return Localize(value, func(f File) (string, error) { return f.Path(), nil })
}

// PathScheme starts the Path of a File.
const PathScheme = "stored:"

// Path returns the path by which settings and datasets refer to the file, on every machine. That of a directory ends in a slash.
func (f File) Path() string {
	name := PathScheme + f.Digest + "/" + f.Name
	if f.Folder {
		name += "/"
	}
	return name
}

// storedPath matches the start of a Path.
var storedPath = lazyregexp.New(`\bstored:([0-9a-f]{64})/`)

// References returns the sorted, distinct digests of the objects that a JSON value references.
func References(value string) ([]string, error) {
	var digests []string
	for _, path := range storedPath().FindAllStringSubmatch(value, -1) {
		digests = append(digests, path[1])
	}
	var err error
	if strings.Contains(value, "$object") || strings.Contains(value, "$file") {
		_, err = replaceIn(value, func(r reference) (any, error) {
			digests = append(digests, r.Value+r.File.Digest)
			return nil, nil
		})
	}
	slices.Sort(digests)
	return slices.Compact(digests), err
}

// Mentions returns the sorted, distinct strings in text that look like digests. The scan is conservative, as garbage
// collection requires: it may return false positives, but misses no reference.
func Mentions(text []byte) []string {
	var found []string
	const digits = 64
	run := 0 // consecutive hex digits; a regular expression is too slow for the whole run archive
	for i, c := range text {
		if ('0' > c || c > '9') && ('a' > c || c > 'f') {
			run = 0
		} else {
			run++
			if run == digits {
				found = append(found, string(text[i+1-digits:i+1]))
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// reference is a parsed reference to a packed value or a File.
type reference struct {
	// Value is the digest of a JSON value, empty for a file. Bytes is its length.
	Value string
	Bytes int64
	File  File
}

// replaceIn replaces each reference in an encoded JSON value with the result of f.
func replaceIn(value string, f func(reference) (any, error)) (string, error) {
	decoded, err := decode(value)
	if err != nil {
		return "", fmt.Errorf("object: a value is not JSON: %w", err)
	}
	replaced, err := replace(decoded, f)
	if err != nil {
		return "", err
	}
	return encode(replaced), nil
}

func replace(value any, f func(reference) (any, error)) (any, error) {
	switch value := value.(type) {
	case map[string]any:
		if r, ok := referenceOf(value); ok {
			return f(r)
		}
		changed := make(map[string]any, len(value)) // a copy, because the caller may reuse value
		for name, member := range value {
			var err error
			if changed[name], err = replace(member, f); err != nil {
				return nil, err
			}
		}
		return changed, nil
	case []any:
		changed := make([]any, len(value))
		for i, item := range value {
			var err error
			if changed[i], err = replace(item, f); err != nil {
				return nil, err
			}
		}
		return changed, nil
	case string:
		return replaceInString(value, f)
	}
	return value, nil
}

// embeddedRefPattern matches a reference embedded in a string.
var embeddedRefPattern = lazyregexp.New(`\{"\$(?:object|file)":"(?:[^"\\]|\\.)*","bytes":[0-9]+` +
	`(?:,"(?:executable|folder)":true)*(?:,"object":"[0-9a-f]{64}")?\}`)

func replaceInString(text string, f func(reference) (any, error)) (any, error) {
	if !strings.Contains(text, `{"$`) {
		return text, nil
	}
	if list, ok := parseCollection(text); ok {
		replaced, err := replace(list, f)
		return encode(replaced), err
	}
	var failed error
	replaced := embeddedRefPattern().ReplaceAllStringFunc(text, func(match string) string {
		decoded, err := decode(match)
		if err != nil {
			return match
		}
		members, _ := decoded.(map[string]any)
		r, ok := referenceOf(members)
		if !ok {
			return match
		}
		value, err := f(r)
		if err != nil {
			failed = errors.Join(failed, err)
		}
		if text, ok := value.(string); ok {
			return text
		}
		return encode(value)
	})
	return replaced, failed
}

// parseCollection decodes a string that is entirely a JSON array or object, the form in which commands receive them. A
// lone reference does not count.
func parseCollection(text string) (any, bool) {
	if text[0] != '[' && text[0] != '{' {
		return nil, false
	}
	decoded, err := decode(text)
	if err != nil {
		return nil, false
	}
	members, _ := decoded.(map[string]any)
	_, isReference := referenceOf(members)
	return decoded, !isReference
}

// referenceOf parses a JSON object that has exactly the members of a reference.
func referenceOf(members map[string]any) (r reference, ok bool) {
	number, _ := members["bytes"].(json.Number)
	size, err := number.Int64()
	if err != nil || size < 0 {
		return reference{}, false
	}
	if digest, isValue := members["$object"].(string); isValue {
		return reference{Value: digest, Bytes: size}, len(members) == 2 && CheckDigest(digest) == nil
	}
	name, isFile := members["$file"].(string)
	digest, _ := members["object"].(string)
	executable, hasExecutable := members["executable"].(bool)
	dir, hasDir := members["folder"].(bool)
	wantFields := 3
	for _, present := range []bool{hasExecutable, hasDir} {
		if present {
			wantFields++
		}
	}
	// The name is used as a local file name, so it must not allow path traversal.
	validName := name != "" && name != "." && name != ".." && !strings.ContainsAny(name, "/\x00")
	return reference{File: File{Name: name, Bytes: size, Executable: executable, Folder: dir, Digest: digest}},
		isFile && validName && len(members) == wantFields && CheckDigest(digest) == nil
}

// decode decodes a JSON value, keeping numbers as json.Number so that 64-bit integers lose no precision.
func decode(encoded string) (any, error) {
	decoder := json.NewDecoder(strings.NewReader(encoded))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	if _, err := decoder.Token(); err != io.EOF {
		return nil, errors.New("unexpected data after the top-level JSON value")
	}
	return value, nil
}

// encode encodes a value that came from decode or consists of this package's types.
func encode(value any) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		panic(fmt.Sprintf("object: %T is not a JSON value: %v", value, err))
	}
	return strings.TrimSuffix(text.String(), "\n")
}

// packedRefPattern matches a reference as Pack writes it. It cannot match within a JSON string, where quotes are
// escaped.
var packedRefPattern = lazyregexp.New(`\{"\$object":"[0-9a-f]{64}","bytes":[0-9]{1,18}\}`)

// Splice replaces the references that Pack wrote in an output with the stored values. Unlike Resolve, it does not decode
// the JSON, because a large list would take many times its size in memory. It therefore leaves references within strings
// unchanged.
func (s Store) Splice(ctx context.Context, value string) ([]byte, error) {
	var result []byte
	budget := int64(maxValueBytes)
	var splice func(text []byte) error
	splice = func(text []byte) error {
		end := 0
		for _, loc := range packedRefPattern().FindAllIndex(text, -1) {
			var ref packedRef
			if err := json.Unmarshal(text[loc[0]:loc[1]], &ref); err != nil {
				return fmt.Errorf("object: invalid reference: %w", err)
			}
			budget -= ref.Bytes
			if budget < 0 {
				return fmt.Errorf("object: a value exceeds %d bytes, including the objects that it references", int64(maxValueBytes))
			}
			content, err := s.Get(ctx, ref.Digest, ref.Bytes)
			if err != nil {
				return err
			}
			result, end = append(result, text[end:loc[0]]...), loc[1]
			if err := splice(content); err != nil {
				return err
			}
		}
		result = append(result, text[end:]...)
		return nil
	}
	err := splice([]byte(value))
	return result, err
}
