package runs

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/route"
)

func TestFilesAreFoundByTheirOutputs(t *testing.T) {
	file := func(name string) string {
		return `{"$file": "` + name + `", "object": "` + strings.Repeat("a", 64) + `"}`
	}
	run := &weirv1.Run{
		Steps:   []*weirv1.Step{{Name: "clean", Outputs: map[string]string{"table": file("clean.csv"), "records": "3"}}},
		Outputs: map[string]string{"best": file("best.csv"), "all": "[" + file("0.csv") + ", null, " + file("2.csv") + "]"},
	}
	for name, want := range map[string]string{"clean.table": "clean.csv", "best": "best.csv", "all[0]": "0.csv", "all[2]": "2.csv"} {
		if got, err := fileOf(run, name); err != nil || got.Name != want {
			t.Errorf("%s is %q, %v", name, got.Name, err)
		}
	}
	if _, err := fileOf(run, "all[1]"); err == nil || !strings.Contains(err.Error(), "available files: all[0], all[2], best, clean.table") {
		t.Errorf("missing file: %v", err)
	}
}

// fakeStream records what a ReadFile handler sends.
type fakeStream struct {
	grpc.ServerStream
	ctx     context.Context
	name    string
	content bytes.Buffer
}

func (r *fakeStream) Context() context.Context { return r.ctx }

func (r *fakeStream) Send(m *weirv1.ReadFileResponse) error {
	if m.GetFolder() {
		r.name = m.GetName()
	}
	r.content.Write(m.GetContent())
	return nil
}

func TestReadRequestLog(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{route.RequestLogDir("flats") + "/a.parquet", route.RequestLogDir("flats") + "/b.parquet", route.RequestLogDir("flats2") + "/c.parquet"} {
		if err := store.Put(t.Context(), key, []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
	deps := leader.Deps{Store: fsm.New(changefeed.New(), nil), Blobs: &blob.Watched{Store: store}}
	ctx := auth.WithCall(t.Context(), auth.Call{Term: leader.New(t.Context(), leader.Config{}, deps)})
	s := Handler{ServiceOf: func(context.Context) *Service { return new(Service) }}
	read := func(deployment string, since time.Time) (names []string, err error) {
		r := &fakeStream{ctx: ctx}
		if err := s.readRequests(deployment, since, r); err != nil {
			return nil, err
		}
		for archive := tar.NewReader(&r.content); ; {
			header, err := archive.Next()
			if errors.Is(err, io.EOF) {
				return append([]string{r.name}, names...), nil
			}
			if err != nil {
				return nil, err
			}
			names = append(names, header.Name)
		}
	}
	if got, err := read("flats", time.Time{}); err != nil || !slices.Equal(got, []string{"flats-requests", "a.parquet", "b.parquet"}) {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := read("flats", time.Now().Add(time.Hour)); status.Code(err) != codes.NotFound {
		t.Errorf("since a future time: %v", err)
	}
	if _, err := read("../models", time.Time{}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("path traversal: %v", err)
	}
}

func TestMissingFileOfAParentPointsToItsChildRuns(t *testing.T) {
	run := &weirv1.Run{Number: 4, Steps: []*weirv1.Step{{Name: "each", Children: &weirv1.Children{List: []*weirv1.Child{{}, {Number: 5}}}}}}
	const want = "try a child run such as 5, which 'weir run ls --of 4' lists"
	if _, err := fileOf(run, "split.test"); status.Code(err) != codes.NotFound || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want NotFound with %q", err, want)
	}
}

func TestOutputsOfLoopsAndSubWorkflowsAreFound(t *testing.T) {
	row := func(value string) *weirv1.Child {
		return &weirv1.Child{State: weirv1.RunState_RUN_STATE_SUCCEEDED, Each: `{"lr":` + value + `}`, Outputs: map[string]string{
			"v": value, "table": `{"$file": "t.csv", "object": "` + strings.Repeat("a", 64) + `"}`,
		}}
	}
	run := &weirv1.Run{Steps: []*weirv1.Step{
		{Name: "work", State: weirv1.StepState_STEP_STATE_SUCCEEDED, Children: &weirv1.Children{
			Loop: true, Best: "highest", Score: "v", Wanted: []string{"each.lr", "v"}, List: []*weirv1.Child{row("1"), row("2")},
		}},
		{Name: "sub", State: weirv1.StepState_STEP_STATE_SUCCEEDED, Children: &weirv1.Children{Wanted: []string{"table", "v"}, List: []*weirv1.Child{row("3")}}},
	}}
	for name, want := range map[string]string{"work.v": "[1,2]", "work.best.v": "2", "work.best.each.lr": "2", "sub.v": "3", "work.each.lr": "", "work.other": ""} {
		if got := valueOfOutput(run, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if file, err := fileOf(run, "sub.table"); err != nil || file.Name != "t.csv" {
		t.Errorf("sub.table is %q, %v", file.Name, err)
	}
	if _, err := fileOf(run, "sub.other"); err == nil || !strings.Contains(err.Error(), "available: table, v") {
		t.Errorf("an output that is not referenced: %v", err)
	}
}
