package traffic

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"

	"github.com/weir-ml/weir/workflow/wording"
)

func newRollout(id string, share uint32) *weirv1.Trial {
	return &weirv1.Trial{Id: id, Share: share, Secret: []byte("a secret of " + id)}
}

// Raising the share never moves a key from the candidate to the current version.
func TestRaisingShareOnlyMovesKeysToCandidate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		small := rapid.Uint32Range(0, FullShare).Draw(t, "small")
		large := rapid.Uint32Range(small, FullShare).Draw(t, "large")
		key := NewKey(newRollout("a", 0), rapid.String().Draw(t, "key"))
		before, after := Assign(newRollout("a", small), key), Assign(newRollout("a", large), key)
		if before == Treatment && after == Control {
			t.Fatalf("raising the share moved key %v to the current version", key)
		}
	})
}

func TestKeysAreDistributedUniformly(t *testing.T) {
	const users = 100_000
	for _, share := range []uint32{0, 100, 5000, FullShare} {
		inFirst, inBoth := 0, 0
		for i := range users {
			name := fmt.Sprintf("user-%d", i)
			one, other := newRollout("one", share), newRollout("other", share)
			if Assign(one, NewKey(one, name)) == Treatment {
				inFirst++
				if Assign(other, NewKey(other, name)) == Treatment {
					inBoth++
				}
			}
		}
		part := float64(share) / FullShare
		// Allow five standard deviations of the binomial distribution.
		if d := float64(inFirst) - part*users; d*d > 25*users*part*(1-part) {
			t.Errorf("a share of %v got %d of %d users", part, inFirst, users)
		}
		// Assignments in different rollouts are independent.
		if d := float64(inBoth) - part*part*users; d*d > 25*users*part*part*(1-part*part) {
			t.Errorf("with shares of %v, two rollouts have %d of %d users in common", part, inBoth, users)
		}
	}
}

func TestTokens(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := Prediction{
			Arm:     Arm(rapid.IntRange(0, 1).Draw(t, "arm")),
			Version: uint64(rapid.Uint32().Draw(t, "version")),
			Key:     Key{Hash: rapid.Uint64().Draw(t, "key"), Random: rapid.Bool().Draw(t, "random")},
			Time:    time.UnixMicro(rapid.Int64Range(0, 1<<55).Draw(t, "time")).UTC(),
		}
		mine, other := newRollout("a", 1), newRollout("b", 1)
		token := Sign(mine, p)
		if got, err := Verify(mine, token); err != nil || got != p {
			t.Fatalf("got %+v, %v, want %+v", got, err, p)
		}
		if hash, err := TokenRollout(token); err != nil || hash != RolloutHash("a") {
			t.Fatalf("rollout hash %d, %v", hash, err)
		}
		if _, err := Verify(other, token); !errors.Is(err, ErrToken) {
			t.Fatalf("verifying with another rollout: got %v, want ErrToken", err)
		}
		changed := []byte(token)
		i := rapid.IntRange(0, len(changed)-1).Draw(t, "place")
		changed[i] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"[rapid.IntRange(0, 25).Draw(t, "letter")]
		if _, err := Verify(mine, string(changed)); string(changed) != token && !errors.Is(err, ErrToken) {
			t.Fatalf("modified token %s was accepted; the original is %s", changed, token)
		}
	})
	for _, text := range []string{"", "x", strings.Repeat("A", TokenLength), strings.Repeat("é", TokenLength/2)} {
		if _, err := Verify(newRollout("a", 1), text); !errors.Is(err, ErrToken) {
			t.Errorf("%q: %v", text, err)
		}
	}
	if _, err := Verify(&weirv1.Trial{Id: "a"}, Sign(&weirv1.Trial{Id: "a"}, Prediction{})); err == nil {
		t.Error("a rollout without a secret accepted a token")
	}
}

func TestPlans(t *testing.T) {
	for text, want := range map[string]string{
		``:              ``,
		`{}`:            ``,
		`{"canary":{}}`: ``,
		`{"canary":{"steps":[0.05,1],"pause":"90s","latency":50}}`: ``,
		`{"test":{}}`: ``,
		`{"test":{"metric":"clicked","window":"1h","margin":0.01,"promote":"equal"}}`: ``,
		`{"canary":{"steps":[0.1,0.05]}}`:                                             `canary.steps must be increasing fractions`,
		`{"canary":{"steps":[]}}`:                                                     `canary.steps must have at least one traffic fraction`,
		`{"canary":{"steps":[0.00001]}}`:                                              `the minimum fraction is 0.0001`,
		`{"canary":{"pause":"soon"}}`:                                                 `invalid duration "soon"`,
		`{"canary":{"worse":0.1}}`:                                                    `canary.max_regression requires canary.metric`,
		`{"canary":{"metric":"clicked","window":"10m"}}`:                              `canary.window must be shorter than canary.pause`,
		`{"test":{"share":1}}`:                                                        `test.share must be above 0 and below 1`,
		`{"test":{"promote":"equal"}}`:                                                `'test.promote: equal' requires test.margin`,
		`{"test":{"promote":"soon"}}`:                                                 `test.promote must be never, better or equal`,
		`{"test":{"goal":"more"}}`:                                                    `test.goal must be higher or lower`,
		`{"test":{"window":0}}`:                                                       `test.window must be positive`,
		`{"canary":{},"test":{}}`:                                                     `'canary' and 'test' cannot both be set`,
		`{"canary":{"slower":0.5}}`:                                                   `canary.max_latency_ratio must be from 1 to 1000, or 0`,
		`{"canary":{"requests":0}}`:                                                   `canary.requests must be at least 1`,
		`{"canary":{"errors":1}}`:                                                     `canary.errors must be at least 0`,
		`{"test":{"confidence":95}}`:                                                  `test.confidence must be from 0.5 to 0.9999`,
		`{"test":`:                                                                    `rollout plan`,
	} {
		_, err := ParsePlan(text)
		if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(wording.Display(err.Error()), want))) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	p, err := ParsePlan(`{"canary":{"pause":"90s"}}`)
	if err != nil || p.Canary.Pause != 90_000 || p.Canary.Requests != DefaultCanary().Requests {
		t.Errorf("%+v, %v", p.Canary, err)
	}
}
