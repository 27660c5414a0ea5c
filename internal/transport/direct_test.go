package transport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func TestDirectBehavesLikeItsConnection(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	reader, writer := Direct(server), Direct(client)

	_ = server.SetReadDeadline(time.Now().Add(time.Millisecond)) // The connection is open.
	if _, err := reader.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after the deadline: got %v", err)
	}
	_ = server.SetReadDeadline(time.Time{}) // likewise

	message := bytes.Repeat([]byte("longer than any buffer."), 1<<19)
	written := make(chan error)
	go func() {
		_, err := writer.Write(message)
		written <- errors.Join(err, client.Close())
	}()
	got, err := io.ReadAll(reader)
	if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, message) {
		t.Errorf("got %d of %d bytes, and the error %v", len(got), len(message), err)
	}
	if _, err := writer.Write(message); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: got %v", err)
	}
}
