package runs

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
)

// RootCause implements notifier.Explainer with the sentence of ExplainRun. Agents have redacted the log that it quotes.
func (s *Service) RootCause(ctx context.Context, t *leader.Term, runID string, endedAt time.Time) string {
	c := &call{t, s}
	run, err := c.runs().Load(ctx, runID)
	if err != nil || run.State != weirv1.RunState_RUN_STATE_FAILED || run.EndedAt.AsTime().After(endedAt) {
		return "" // The run was removed or retried.
	}
	explanation, _ := c.explain(ctx, run, true) // If the log is unreadable, the explanation is just less specific.
	return explanation.GetSentence()
}
