package cas

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// A JSON value may hold two kinds of references to objects, which everybody between those who write and those who read it passes on as
// they are:
//
//	{"$object": "<sha256>", "bytes": n}                     stands for the JSON value that is its content
//	{"$file": "name.csv", "bytes": n, "object": "<sha256>"} is a File
//
// Both may also be written into a text, with their keys in order and without spaces, as package workflow does.

const (
	// InlineBytes is how long a value may be that stays where it is.
	InlineBytes = 4 << 10
	// maxValueBytes bounds a value with all that it refers to.
	maxValueBytes = 1 << 30
)

// File is a file or folder that a step made, as the value of an output.
type File struct {
	// Name is that of the file itself, without the folders around it.
	Name  string `json:"$file"`
	Bytes int64  `json:"bytes"`
	// Executable is for programs.
	Executable bool `json:"executable,omitempty"`
	// Folder marks a tar archive of a folder, see Archive.
	Folder bool   `json:"folder,omitempty"`
	Digest string `json:"object"`
}

// packed is the value that stands for another one.
type packed struct {
	Digest string `json:"$object"`
	Bytes  int64  `json:"bytes"`
}

// Pack stores what is large of a JSON value and returns the value that stands for it, of at most InlineBytes. Members of a mapping are
// stored one by one, so that values with equal members share them.
func (s Store) Pack(ctx context.Context, value string) (string, error) {
	if len(value) <= InlineBytes {
		return value, nil
	}
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(value), &members) == nil { // else it is no mapping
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

// putValue stores a JSON value and returns what stands for it.
func (s Store) putValue(ctx context.Context, value []byte) (json.RawMessage, error) {
	needs, err := References(string(value))
	if err != nil {
		return nil, err
	}
	ref, err := s.Put(ctx, value, needs...)
	return json.RawMessage(encode(packed(ref))), err
}

// Resolve returns a JSON value with everything in its place that Pack has stored. Files stay as they are.
func (s Store) Resolve(ctx context.Context, value string) (string, error) {
	if !strings.Contains(value, "$object") {
		return value, nil
	}
	// A value may refer to one object many times. So what it takes counts each time, with all that is within it.
	type resolved struct {
		content any
		bytes   int64
	}
	known := make(map[string]resolved)
	room := int64(maxValueBytes)
	var resolve func(r reference) (any, error)
	resolve = func(r reference) (any, error) {
		if r.Value == "" {
			return r.File, nil
		}
		before := room
		object, isKnown := known[r.Value]
		if room -= max(object.bytes, r.Bytes); room < 0 {
			return nil, fmt.Errorf("object: a value exceeds %d bytes, including the objects that it references", int64(maxValueBytes))
		}
		if isKnown {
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
		known[r.Value] = resolved{decoded, before - room}
		return decoded, err
	}
	return replaceIn(value, resolve)
}

// Localize returns a JSON value with what place returns for every File in it: its path on this machine, say. Values that Pack has
// stored must have been resolved.
func Localize(value string, place func(f File) (string, error)) (string, error) {
	if !strings.Contains(value, "$file") {
		return value, nil
	}
	return replaceIn(value, func(r reference) (any, error) {
		if r.Value != "" {
			return packed{r.Value, r.Bytes}, nil
		}
		return place(r.File)
	})
}

// storedPath is how a data set names a file that a step made, see package source.
var storedPath = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\bstored:([0-9a-f]{64})/`)
})

// References returns the digests of the objects without which a JSON value is not whole, each once, in order.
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

// Mentions returns whatever may be the digest of an object in a text or message, each once, in order. Who keeps what is mentioned keeps a
// little too much, and never too little.
func Mentions(text []byte) []string {
	var found []string
	const digits = 64
	run := 0 // of hexadecimal digits; a regular expression is too slow for the whole archive of runs
	for i, c := range text {
		if ('0' > c || c > '9') && ('a' > c || c > 'f') {
			run = 0
		} else if run++; run == digits {
			found = append(found, string(text[i+1-digits:i+1]))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// reference is either of the two kinds.
type reference struct {
	// Value is the digest of a JSON value, empty for a file. Bytes is its length.
	Value string
	Bytes int64
	File  File
}

// replaceIn replaces the references in an encoded value by what f returns.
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
		changed := make(map[string]any, len(value)) // what was given may be used again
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
		return replaceText(value, f)
	}
	return value, nil
}

// embedded is how a reference looks within a text.
var embedded = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\{"\$(?:object|file)":"(?:[^"\\]|\\.)*","bytes":[0-9]+(?:,"(?:executable|folder)":true)*(?:,"object":"[0-9a-f]{64}")?\}`)
})

func replaceText(text string, f func(reference) (any, error)) (any, error) {
	if !strings.Contains(text, `{"$`) {
		return text, nil
	}
	if list, ok := listIn(text); ok {
		replaced, err := replace(list, f)
		return encode(replaced), err
	}
	var failed error
	replaced := embedded().ReplaceAllStringFunc(text, func(written string) string {
		decoded, err := decode(written)
		if err != nil {
			return written
		}
		members, _ := decoded.(map[string]any)
		r, ok := referenceOf(members)
		if !ok {
			return written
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

// listIn returns the list or mapping that a text is as a whole, as commands get them. A reference by itself is none.
func listIn(text string) (any, bool) {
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

// referenceOf reads a mapping that is a reference and nothing else.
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
	executable, marksProgram := members["executable"].(bool)
	folder, marksFolder := members["folder"].(bool)
	expected := 3
	for _, marked := range []bool{marksProgram, marksFolder} {
		if marked {
			expected++
		}
	}
	// The name becomes that of a file on some machine.
	proper := name != "" && name != "." && name != ".." && !strings.ContainsAny(name, "/\x00")
	return reference{File: File{Name: name, Bytes: size, Executable: executable, Folder: folder, Digest: digest}},
		isFile && proper && len(members) == expected && CheckDigest(digest) == nil
}

// decode keeps numbers as they are written, so that no digit of a 64-bit one is lost.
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

// encode writes a value that was decoded, or is made of types of this package.
func encode(value any) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		panic(fmt.Sprintf("object: %T is not a JSON value: %v", value, err))
	}
	return strings.TrimSuffix(text.String(), "\n")
}
