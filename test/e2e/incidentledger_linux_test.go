package e2e

import (
	"crypto/rand"
	"fmt"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

// ledger is everything that a site has acknowledged.
type ledger struct {
	runs           []*weirv1.Run
	versions       []*weirv1.NamedVersion
	valid, revoked []string // tokens
}

// work adds a dataset version, completes a run, and creates and revokes a token. When it returns, the log archive has all of that.
func (s *site) work() {
	s.members()
	api, ctx, l := s.client.Control(), s.t.Context(), &s.acknowledged
	file := filepath.Join(s.home, "points.csv")
	writeTestFile(s.t, file, "x\n"+rand.Text()+"\n")
	s.mustRun("data", "add", "points", file)
	for _, version := range s.versions() {
		if len(l.versions) == 0 || version.Version > l.versions[len(l.versions)-1].Version {
			l.versions = append(l.versions, version)
		}
	}

	run, err := submitNoop(ctx, s.client)
	s.check(err)
	l.runs = append(l.runs, run)
	awaitSuccess(s.t, func() error { return s.checkRun(run) })
	if len(l.versions) != len(l.runs) {
		s.t.Fatalf("%d uploads have added the versions %v", len(l.runs), l.versions)
	}

	createToken := func() *weirv1.CreateTokenResponse {
		token, err := api.CreateToken(ctx, &weirv1.CreateTokenRequest{Person: "user"})
		s.check(err)
		return token
	}
	l.valid = append(l.valid, createToken().Token)
	awaitSuccess(s.t, func() error { // A revocation without a warning has archived all earlier entries.
		token := createToken()
		var header metadata.MD
		_, err := api.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: token.About.Id}, grpc.Header(&header))
		if err != nil {
			return err
		}
		l.revoked = append(l.revoked, token.Token)
		if warnings := header.Get(control.WarningKey); len(warnings) > 0 {
			return fmt.Errorf("%s", warnings)
		}
		return nil
	})
}

func (s *site) versions() map[uint64]*weirv1.NamedVersion {
	response, err := s.client.Control().ListVersions(s.t.Context(), &weirv1.ListVersionsRequest{Kind: "data", Name: "points"})
	s.check(err)
	byNumber := make(map[uint64]*weirv1.NamedVersion)
	for _, version := range response.Versions {
		version.Aliases = nil // "latest" moves.
		byNumber[version.Version] = version
	}
	return byNumber
}

func (s *site) checkRun(want *weirv1.Run) error {
	response, err := s.client.Control().GetRun(s.t.Context(), &weirv1.GetRunRequest{Run: fmt.Sprint(want.Number)})
	if got := response.GetRun(); err == nil && (got.Id != want.Id || got.State != weirv1.RunState_RUN_STATE_SUCCEEDED) {
		return fmt.Errorf("run %d is %v, want the succeeded run %s", want.Number, got, want.Id)
	}
	return err
}

// checkLedger fails unless everything that was acknowledged is unchanged.
func (s *site) checkLedger() {
	for _, run := range s.acknowledged.runs {
		s.check(s.checkRun(run))
	}
	versions := s.versions()
	for _, want := range s.acknowledged.versions {
		if got := versions[want.Version]; !proto.Equal(got, want) {
			s.t.Fatalf("points@%d is %v, want %v", want.Version, got, want)
		}
	}
	for want, tokens := range map[codes.Code][]string{codes.OK: s.acknowledged.valid, codes.Unauthenticated: s.acknowledged.revoked} {
		for i, token := range tokens {
			client := s.connect(token)
			_, err := client.Control().GetCaller(s.t.Context(), &weirv1.GetCallerRequest{})
			client.Close()
			if status.Code(err) != want {
				s.t.Fatalf("a call with token %d: %v, want %v", i, err, want)
			}
		}
	}
}
