package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/protocol"
)

// legacyBackend forwards requests over plain HTTP or gRPC to a process of the first release. Such a process does not
// support package mux, serves one deployment, and chooses the version itself.
type legacyBackend struct {
	address string
	client  http.Client
	conn    *grpc.ClientConn
}

func newLegacyBackend(address string) *legacyBackend {
	p := &legacyBackend{address: address}
	p.client.Transport = &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	var err error
	p.conn, err = grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{}), grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		panic(err) // The options are valid, and the address is not resolved until first use.
	}
	return p
}

func (b *legacyBackend) Close() {
	b.client.CloseIdleConnections()
	_ = b.conn.Close() // No request is in flight.
}

func (b *legacyBackend) Answer(ctx context.Context, r *mux.Request) (*mux.Answer, error) {
	if r.Protocol == mux.GRPC {
		return b.forwardGRPC(ctx, r)
	}
	if r.Path != "" && r.Path[0] == ':' {
		rejection := protocol.Errorf(http.StatusNotFound, "%s is served by a process of an older release, which supports only the V2 protocol", r.Deployment)
		return rejection.Response(), nil
	}
	path := "/v2/" + r.Path
	if r.Deployment != "" {
		path = "/v2/models/" + url.PathEscape(r.Deployment)
		if r.Named != "" {
			path += "/versions/" + url.PathEscape(r.Named)
		}
		if r.Path != "" {
			path += "/" + r.Path
		}
	}
	request, err := http.NewRequestWithContext(ctx, r.Method, "http://"+b.address+path, bytes.NewReader(r.Body))
	if err != nil {
		return protocol.Errorf(http.StatusBadRequest, "%v", err).Response(), nil
	}
	for name, value := range map[string]string{
		"Content-Type": r.Header.ContentType, "Content-Encoding": r.Header.ContentEncoding, "Accept-Encoding": r.Header.AcceptEncoding,
	} {
		if value != "" {
			request.Header.Set(name, value)
		}
	}
	if r.Header.JSONBytes >= 0 {
		request.Header.Set(front.HeaderLength, strconv.Itoa(r.Header.JSONBytes))
	}
	response, err := b.client.Do(request)
	if err != nil {
		return nil, connectionError(ctx, err)
	}
	defer response.Body.Close()
	a := &mux.Answer{Code: response.StatusCode, Allow: response.Header.Get("Allow"), Header: mux.Header{
		ContentType: response.Header.Get("Content-Type"), ContentEncoding: response.Header.Get("Content-Encoding"), JSONBytes: -1,
	}}
	if text := response.Header.Get(front.HeaderLength); text != "" {
		if a.Header.JSONBytes, err = strconv.Atoi(text); err != nil {
			return nil, connectionError(ctx, err)
		}
	}
	if a.Body, err = io.ReadAll(response.Body); err != nil {
		return nil, connectionError(ctx, err)
	}
	a.Untouched = a.Code == http.StatusTooManyRequests || a.Code == http.StatusServiceUnavailable
	return a, nil
}

func connectionError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %w", mux.ErrBroken, err)
}

func (b *legacyBackend) forwardGRPC(ctx context.Context, r *mux.Request) (*mux.Answer, error) {
	var response []byte
	err := b.conn.Invoke(ctx, "/inference.GRPCInferenceService/"+r.Path, r.Body, &response)
	if err == nil {
		return &mux.Answer{Code: http.StatusOK, Header: mux.Header{JSONBytes: -1}, Body: response}, nil
	}
	code := http.StatusInternalServerError
	message := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded:
		return nil, connectionError(ctx, err)
	case codes.InvalidArgument:
		code = http.StatusBadRequest
	case codes.NotFound:
		code = http.StatusNotFound
	case codes.ResourceExhausted:
		code = http.StatusTooManyRequests
	case codes.Unimplemented:
		code = http.StatusNotImplemented
	}
	return protocol.Errorf(code, "%s", message).Response(), nil
}

// rawCodec is a gRPC codec that passes bytes through unchanged.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	b, ok := v.([]byte)
	if !ok {
		return nil, errors.New("expected raw bytes")
	}
	return mem.BufferSlice{mem.SliceBuffer(b)}, nil
}

func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	b, ok := v.(*[]byte)
	if !ok {
		return errors.New("expected raw bytes")
	}
	*b = data.Materialize()
	return nil
}
