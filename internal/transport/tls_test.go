package transport

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// encryptedPair returns both ends of a TLS connection.
func encryptedPair(tb testing.TB) (dialed, accepted net.Conn) {
	tb.Helper()
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	listener, err := Encrypt(plain)
	if err != nil {
		tb.Fatal(err)
	}
	defer listener.Close()
	raw, err := net.Dial("tcp", plain.Addr().String())
	if err != nil {
		tb.Fatal(err)
	}
	dialed = newTLSClient(raw, listener.Certificate(), transportDirect)
	if accepted, err = listener.Accept(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		dialed.Close()
		accepted.Close()
	})
	return dialed, accepted
}

func TestBatchedRecordsArriveIntact(t *testing.T) {
	dialed, accepted := encryptedPair(t)
	sizes := []int{1, 100, 20_000, batchBytes, 3*batchBytes + 5, 7}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for i, size := range sizes {
			if n, err := dialed.Write(bytes.Repeat([]byte{byte(i)}, size)); n != size || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, size, err)
			}
		}
	})
	for i, size := range sizes {
		b := make([]byte, size)
		if _, err := io.ReadFull(accepted, b); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(b, bytes.Repeat([]byte{byte(i)}, size)) {
			t.Fatalf("message %d was corrupted", i)
		}
	}
}

// TestCloseInterruptsWrite closes a connection whose peer does not read.
func TestCloseInterruptsWrite(t *testing.T) {
	dialed, accepted := encryptedPair(t)
	var handshake sync.WaitGroup
	handshake.Go(func() { accepted.(*tlsConn).Handshake() })
	if err := dialed.(*tlsConn).Handshake(); err != nil {
		t.Fatal(err)
	}
	handshake.Wait()
	done := make(chan error)
	go func() {
		b := make([]byte, 1<<20)
		for {
			if _, err := dialed.Write(b); err != nil {
				done <- err
				return
			}
		}
	}()
	records := dialed.(*tlsConn).records
	for records.mu.TryLock() { // Wait until a write is in progress.
		records.mu.Unlock()
	}
	dialed.Close()
	if err := <-done; !errors.Is(err, net.ErrClosed) {
		t.Errorf("writing ended with %v", err)
	}
}

// BenchmarkExchange measures a 4 MiB round trip with plain crypto/tls and with record batching.
func BenchmarkExchange(b *testing.B) {
	const size = 4 << 20
	run := func(b *testing.B, dialed, accepted net.Conn) {
		var echo sync.WaitGroup
		echo.Go(func() {
			buffer := make([]byte, size)
			for {
				if _, err := io.ReadFull(accepted, buffer); err != nil {
					return
				}
				if _, err := accepted.Write(buffer); err != nil {
					return
				}
			}
		})
		buffer := bytes.Repeat([]byte{1}, size)
		b.SetBytes(2 * size)
		for b.Loop() {
			if _, err := dialed.Write(buffer); err != nil {
				b.Fatal(err)
			}
			if _, err := io.ReadFull(dialed, buffer); err != nil {
				b.Fatal(err)
			}
		}
		dialed.Close()
		echo.Wait()
	}
	b.Run("plain", func(b *testing.B) {
		certificate, digest, err := pki.NewSelfSigned()
		if err != nil {
			b.Fatal(err)
		}
		listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{*certificate}})
		if err != nil {
			b.Fatal(err)
		}
		defer listener.Close()
		raw, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		accepted, err := listener.Accept()
		if err != nil {
			b.Fatal(err)
		}
		run(b, tls.Client(raw, pki.PinnedClient(digest)), accepted)
	})
	b.Run("batched", func(b *testing.B) {
		dialed, accepted := encryptedPair(b)
		run(b, dialed, accepted)
	})
}

// TestTryFlushNeverBlocks fills a connection whose peer is not reading yet, and checks that no frame is lost.
func TestTryFlushNeverBlocks(t *testing.T) {
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	for name, pair := range map[string]func() (net.Conn, net.Conn){
		"tls": func() (net.Conn, net.Conn) { return encryptedPair(t) },
		"tcp": func() (net.Conn, net.Conn) {
			dialed, err := net.Dial("tcp", plain.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			accepted, err := plain.Accept()
			if err != nil {
				t.Fatal(err)
			}
			return dialed, accepted
		},
	} {
		dialed, accepted := pair()
		w := NewWriter(accepted)
		r := NewReader(dialed)
		var h wire.Header
		var handshake sync.WaitGroup
		w.Frame(&h)
		handshake.Go(func() {
			if err := w.Flush(); err != nil { // with the handshake, if there is one
				t.Error(err)
			}
		})
		if err := r.Next(&h); err != nil {
			t.Fatal(err)
		}
		handshake.Wait()
		payload := make([]byte, CopyBytes)
		frames := uint64(0)
		for full := false; !full; frames++ {
			payload[0] = byte(frames)
			w.Frame(&wire.Header{Request: frames}, payload)
			full = !w.TryFlush()
		}
		var writing sync.WaitGroup
		writing.Go(func() {
			if err := w.Flush(); err != nil {
				t.Error(err)
			}
		})
		for i := range frames {
			if err := r.Next(&h); err != nil {
				t.Fatalf("%s: frame %d of %d: %v", name, i, frames, err)
			}
			if err := r.Payload(payload); err != nil || h.Request != i || payload[0] != byte(i) {
				t.Fatalf("%s: frame %d of %d came as %d, %v", name, i, frames, h.Request, err)
			}
		}
		writing.Wait()
		dialed.Close()
		accepted.Close()
	}
}
