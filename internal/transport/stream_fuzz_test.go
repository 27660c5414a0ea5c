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
		for cut := range min(len(encoded)+1, 5) {
			f.Add(encoded, cut)
		}
	}
	codec := newContentCodec()
	f.Fuzz(func(t *testing.T, encoded []byte, cut int) {
		if cut < 0 || cut > len(encoded) {
			return
		}
		var want weirv1.Bytes
		wantErr := proto.Unmarshal(encoded, &want)
		var got bytes.Buffer
		err := codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded[:cut]), mem.SliceBuffer(encoded[cut:])}, &got)
		if err == nil && (wantErr != nil || !bytes.Equal(got.Bytes(), want.GetContent())) {
			t.Errorf("got %q, want %q, %v", got.Bytes(), want.GetContent(), wantErr)
		}
		if err == nil || wantErr != nil || len(want.ProtoReflect().GetUnknown()) > 0 {
			return
		}
		if again, encodeErr := proto.Marshal(&want); encodeErr == nil && bytes.Equal(again, encoded) {
			t.Errorf("%q was rejected: %v", encoded, err)
		}
	})
}
