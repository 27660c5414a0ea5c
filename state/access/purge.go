package access

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/weir-ml/weir/state/rules"
)

// purgeDelay is how long a clock can be ahead before a valid token may be removed from the state.
const purgeDelay = 24 * time.Hour

// purgeTime returns the time by which a token must have expired to be removed from the state. It is the latest creation of
// a token that is at least purgeDelay old, because that reading of the clock precedes any recent jump (CL5).
func purgeTime[T interface{ GetCreatedAt() *timestamppb.Timestamp }](c Change, tokens []T) (latest time.Time) {
	if !c.Has(rules.ClockJumps) {
		return c.Now
	}
	for _, token := range tokens {
		if createdAt := token.GetCreatedAt().AsTime(); c.Now.Sub(createdAt) >= purgeDelay && createdAt.After(latest) {
			latest = createdAt
		}
	}
	return latest
}
