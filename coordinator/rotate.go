package coordinator

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/vault"
)

// rotationPause is the least time between two changes: whoever asks again wants to know what became of the last one.
const rotationPause = time.Hour

// RotateSecret begins to replace the secret of the cluster, unless that goes on already, and says what it waits for.
func (s *controlService) RotateSecret(ctx context.Context, request *weirv1.RotateSecretRequest) (*weirv1.RotateSecretResponse, error) {
	t := callOf(ctx).term
	if err := t.knows(ctx, state.RuleTLS); err != nil {
		return nil, err
	}
	now := t.rotationNow()
	over := now != nil && now.Step == state.ForgetSecret
	if now == nil || over && !request.GetFinish() && time.Since(now.BeganAt.AsTime()) > rotationPause {
		next, err := t.nextSecret(now)
		if err == nil {
			err = t.changeTrust(ctx, request.GetRequestId(), next)
		}
		if err != nil {
			return nil, err
		}
	} else if request.GetFinish() && now.Step == state.ShowSecret {
		if waits := append(t.coordinatorsBehind(ctx, now), t.sealedBefore()...); len(waits) > 0 {
			return nil, status.Error(codes.FailedPrecondition, strings.Join(waits, "; "))
		}
		if err := t.changeTrust(ctx, request.GetRequestId(), &weirv1.SecretRotation{From: now.From, To: now.To, Step: state.ForgetSecret}); err != nil {
			return nil, err
		}
	}
	now = t.rotationNow()
	return &weirv1.RotateSecretResponse{Authority: now.GetTo(), Step: now.GetStep(), Waiting: t.rotationWaits(ctx, now)}, nil
}

func (c *Coordinator) rotationNow() (now *weirv1.SecretRotation) {
	c.store.view(func(m *state.Machine) { now = m.Rotation() })
	return now
}

// nextSecret makes a new one, which only coordinators can read.
func (t *term) nextSecret(last *weirv1.SecretRotation) (*weirv1.SecretRotation, error) {
	if old := t.oldRuns(last); len(old) > 0 {
		return nil, status.Errorf(codes.FailedPrecondition, "%s is still running with keys from the previous cluster secret; wait until it finishes", old[0])
	}
	var enters bool
	t.store.view(func(m *state.Machine) { enters = m.AdminCanEnter(time.Now()) })
	if !enters {
		return nil, status.Error(codes.FailedPrecondition, "no admin has a token, so retiring the old secret would "+
			"lock everyone out; create one with 'weir token create --user NAME --team everywhere --role admin' and log in with it")
	}
	before, err := pki.NewAuthority(t.ring.current())
	if err != nil {
		return nil, err
	}
	secret := rand.Text() + rand.Text()
	after, err := pki.NewAuthority(secret)
	if err != nil {
		return nil, err
	}
	to := string(after.Digest())
	return &weirv1.SecretRotation{
		From: string(before.Digest()), To: to, Step: state.LearnSecret, Sealed: vault.New(before).Seal("", to, []byte(secret)),
	}, nil
}

// oldRuns names runs that have begun before the last change.
func (t *term) oldRuns(last *weirv1.SecretRotation) (names []string) {
	if last == nil {
		return nil
	}
	t.store.view(func(m *state.Machine) {
		for _, run := range m.Runs(-1) {
			if run.Number <= last.LastRunNumber && run.EndedAt == nil {
				names = append(names, fmt.Sprintf("run %d", run.Number))
			}
		}
	})
	return names
}

func (t *term) changeTrust(ctx context.Context, requestID string, next *weirv1.SecretRotation) error {
	_, err := t.execute(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{Rotation: next}}})
	return err
}

// rotate takes a change of the secret from step to step until ctx ends.
func (t *term) rotate(ctx context.Context) {
	for ctx.Err() == nil {
		var now *weirv1.SecretRotation
		changed := t.store.watch(aboutAccess, func(m *state.Machine) { now = m.Rotation() })
		if now == nil || now.Step == state.ForgetSecret {
			wait(ctx, changed, time.Time{})
			continue
		}
		if len(t.rotationWaits(ctx, now)) > 0 {
			wait(ctx, changed, time.Now().Add(formatPause))
			continue
		}
		next := &weirv1.SecretRotation{From: now.From, To: now.To, Step: now.Step + 1}
		if err := t.changeTrust(ctx, "", next); err != nil {
			wait(ctx, nil, time.Now().Add(retryPause))
			continue
		}
		t.audience.renew(ctx) // Nodes get new certificates, and tasks new tokens.
	}
}

// rotationWaits says what has to happen before the next step, in words for people.
func (t *term) rotationWaits(ctx context.Context, now *weirv1.SecretRotation) []string {
	if now == nil || now.Step == state.ForgetSecret {
		return nil
	}
	waits := t.coordinatorsBehind(ctx, now)
	if now.Step == state.ShowSecret {
		waits = append(waits, t.sealedBefore()...)
		var nodes []string
		members := make(map[string]bool)
		t.store.view(func(m *state.Machine) {
			for _, node := range m.Nodes() {
				nodes = append(nodes, node.Name)
				members[node.Name] = m.Member(state.RoleNode, node.Name) != nil
			}
		})
		for _, node := range nodes {
			switch shown, here := t.attendance.authority(node); {
			case here && shown == "":
				waits = append(waits, fmt.Sprintf("the agent on %s uses the old secret directly; restart it with the command that 'weir node token' prints", node))
			case here && string(shown) != now.To:
				waits = append(waits, fmt.Sprintf("%s is getting its new certificate", node))
			case !here && members[node]:
				waits = append(waits, fmt.Sprintf("%s is disconnected; reconnect it, or run 'weir node rm %s'", node, node))
			}
		}
	}
	return waits
}

// sealedBefore says so if the old secret of the cluster is still needed to open stored secrets. All coordinators seal with the new one by then.
func (t *term) sealedBefore() []string {
	v, err := t.vault()
	if err != nil {
		return []string{err.Error()}
	}
	var secrets []*weirv1.Secret
	t.store.view(func(m *state.Machine) { secrets = m.Secrets("") })
	for _, s := range secrets {
		if _, err := v.Open(s.Team, s.Name, s.Sealed); err == nil && !v.Newest(s.Sealed) {
			return []string{"stored secrets are being re-encrypted with the new key"}
		}
	}
	return nil
}

// coordinatorsBehind names those that have not done the present step.
func (t *term) coordinatorsBehind(ctx context.Context, now *weirv1.SecretRotation) (behind []string) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	client, err := control.New(control.Config{Addresses: []string{t.self.Address}, Keys: t.papers.keys, Dial: t.network.Dial})
	if err != nil {
		return []string{err.Error()}
	}
	defer client.Close()
	for _, member := range t.members() {
		if member.Id == t.cfg.ID {
			if !t.ring.isAt(now) {
				behind = append(behind, "the leader has not applied the rotation yet")
			}
			continue
		}
		if done, err := client.Serves(ctx, member.Address, control.SecretService(now.To, now.Step)); err != nil || !done {
			behind = append(behind, fmt.Sprintf("coordinator %s has not applied the rotation yet", member.Id))
		}
	}
	return behind
}
