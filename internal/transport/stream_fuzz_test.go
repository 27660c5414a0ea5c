package transport

import (
	"bytes"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// FuzzContentCodec splits messages across two buffers. Any message that contentCodec accepts must decode identically
// with the protobuf codec.
func FuzzContentCodec(f *testing.F) {
	for _, content := range [][]byte{nil, []byte("x"), bytes.Repeat([]byte("weir"), 100)} {
		encoded, err := proto.Marshal(&weirv1.Bytes{Content: content})
		if err != nil {
			f.Fatal(err)
		}
		for split := range min(len(encoded)+1, 5) {
			f.Add(encoded, split)
		}
	}
	codec := newContentCodec()
	f.Fuzz(func(t *testing.T, encoded []byte, split int) {
		if split < 0 || split > len(encoded) {
			return
		}
		var want weirv1.Bytes
		wantErr := proto.Unmarshal(encoded, &want)
		var got bytes.Buffer
		err := codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded[:split]), mem.SliceBuffer(encoded[split:])}, &got)
		if err == nil && (wantErr != nil || !bytes.Equal(got.Bytes(), want.GetContent())) {
			t.Errorf("got %q, want %q, %v", got.Bytes(), want.GetContent(), wantErr)
		}
		if err == nil || wantErr != nil || len(want.ProtoReflect().GetUnknown()) > 0 {
			return
		}
		if reencoded, encodeErr := proto.Marshal(&want); encodeErr == nil && bytes.Equal(reencoded, encoded) {
			t.Errorf("%q was rejected: %v", encoded, err)
		}
	})
}
