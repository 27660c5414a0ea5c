package engine_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/internal/blob"
)

func TestSlotGoesToAtMostOneReplacement(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	messages, err := engine.OpenMessages(store, "hpc-7", engine.NewMessageKey())
	if err != nil {
		t.Fatal(err)
	}
	const id = "R/train/1/worker/0/1"
	inbox := messages.Inbox(id)
	poll := func(wantStop bool, want string) {
		t.Helper()
		if stop, replacement, err := inbox.Poll(t.Context()); err != nil || stop != wantStop || string(replacement) != want {
			t.Errorf("Poll = %v, %q, %v; want %v, %q", stop, replacement, err, wantStop, want)
		}
	}
	poll(false, "")
	for range 2 { // Stop is idempotent
		if err := messages.Stop(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	poll(true, "")
	poll(false, "")
	for range 2 {
		if ok, err := messages.Replace(t.Context(), id, []byte("secret order")); err != nil || !ok {
			t.Fatalf("Replace failed: %v", err)
		}
	}
	if replacement, err := inbox.Close(t.Context()); err != nil || string(replacement) != "secret order" {
		t.Errorf("Close after Replace = %q, %v; want the replacement", replacement, err)
	}

	const other = "R/train/1/worker/1/1"
	if replacement, err := messages.Inbox(other).Close(t.Context()); err != nil || replacement != nil {
		t.Errorf("Close without a replacement = %q, %v", replacement, err)
	}
	if ok, err := messages.Replace(t.Context(), other, []byte("late")); err != nil || ok {
		t.Errorf("Replace of a released slot succeeded or failed with %v", err)
	}

	stored, err := store.List(t.Context(), "")
	if err != nil || len(stored) == 0 {
		t.Fatal(err)
	}
	for _, object := range stored {
		content, err := store.Get(t.Context(), object.Key, 1<<20)
		if err != nil || bytes.Contains(content, []byte("secret")) {
			t.Errorf("%s is not encrypted: %q, %v", object.Key, content, err)
		}
	}
	if err := engine.DeleteMessages(t.Context(), store, "hpc-7"); err != nil {
		t.Error(err)
	}
	if stored, err = store.List(t.Context(), ""); err != nil || len(stored) > 0 {
		t.Errorf("left over: %v, %v", stored, err)
	}
}

func TestPackRoundTrip(t *testing.T) {
	long := `{"spec":"` + strings.Repeat("x", 5000) + `"}`
	text, err := engine.Pack([][][]byte{{[]byte(long), []byte(`{"a":1}`)}, {[]byte(`{"b":2}`)}})
	if err != nil {
		t.Fatal(err)
	}
	if len(text) > 1000 || strings.ContainsAny(text, "{\"'$`") {
		t.Errorf("%d bytes: %s", len(text), text)
	}
	for input, want := range map[string]string{text + "\n": "[" + long + `,{"a":1}]` + "\n" + `[{"b":2}]` + "\n", `{"a":1}`: `{"a":1}`} {
		read, err := engine.Unpack(strings.NewReader(input))
		if err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		if _, err := got.ReadFrom(read); err != nil || got.String() != want {
			t.Errorf("%q became %q, %v", input, got.String(), err)
		}
	}
	if _, err := engine.Unpack(strings.NewReader("no orders")); err == nil {
		t.Error("Unpack accepted invalid input")
	}
}
